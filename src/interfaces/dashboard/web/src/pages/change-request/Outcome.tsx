import type { ChangeRequest } from '~/api/types'
import { requestView } from '~/domain/approval'
import { sentence } from '~/domain/format'
import { LinkButton } from '~/ui/LinkButton'
import { Note } from '~/ui/Note'
import { Clock } from '~/ui/Time'
import classes from './ChangeRequestPage.module.css'

const AGAIN = 'Nothing was changed. Make the change again to open a new request.'

const TEXTS: Record<string, { deed: string; next?: string }> = {
  applied: { deed: 'approved this change' },
  rejected: {
    deed: 'rejected this change',
    next: 'Nothing was changed. The same change can be requested again once this request is withdrawn.',
  },
  withdrawn: { deed: 'withdrew this request', next: AGAIN },
  outdated: { deed: 'This request became outdated', next: AGAIN },
  expired: { deed: 'This request expired', next: AGAIN },
}

/** A change of many groups links to the list of rollouts instead. */
const LINKS_MAX = 3

/** Says how a request has ended, and what follows from that. */
export function Outcome({ request }: { request: ChangeRequest }) {
  const { decision, state, rollouts } = request
  if (!decision) return null
  const { by, at, comment } = decision
  const { tone, label } = requestView(request)
  const { deed, next } = TEXTS[state] ?? { deed: label }
  const links =
    rollouts.length > LINKS_MAX ? (
      <LinkButton to="/rollouts">Show rollouts</LinkButton>
    ) : (
      rollouts.map((id) => (
        <LinkButton key={id} to="/rollouts/$id" params={{ id }}>
          Show rollout{rollouts.length > 1 && ` ${id}`}
        </LinkButton>
      ))
    )
  return (
    <div className={classes.outcome} role="status">
      <Note
        tone={tone}
        title={
          <>
            {by} {deed} at <Clock at={at} />
          </>
        }
        actions={rollouts.length > 0 && links}
      >
        {comment && <p>{by ? `“${comment}”` : sentence(comment)}</p>}
        {next && <p>{next}</p>}
      </Note>
    </div>
  )
}
