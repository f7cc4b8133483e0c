import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link } from '@tanstack/react-router'
import { changeRequestQuery } from '~/api/change-requests'
import { useIsMissing } from '~/api/missing'
import type { ChangeRequest } from '~/api/types'
import { requestView } from '~/domain/approval'
import { FailureNote } from '~/parts/Failures'
import columns from '~/ui/Columns.module.css'
import { Empty } from '~/ui/Empty'
import { LinkButton } from '~/ui/LinkButton'
import { Loaded } from '~/ui/Loaded'
import { Page } from '~/ui/Page'
import { Status } from '~/ui/Status'
import { Clock } from '~/ui/Time'
import { Changes } from './Changes'
import { Consequences } from './Consequences'
import { DecisionForm } from './DecisionForm'
import { Outcome } from './Outcome'
import { Recipients } from './Recipients'
import { Review } from './Review'
import classes from './ChangeRequestPage.module.css'

const route = getRouteApi('/rollouts/requests/$id')

const LIST = (
  <Link to="/rollouts" search={{ tab: 'requests' }}>
    Change requests
  </Link>
)

export function ChangeRequestPage() {
  const { id } = route.useParams()
  const request = useQuery(changeRequestQuery(id))
  if (useIsMissing(request)) {
    return (
      <Page title="Change request not found" above={LIST}>
        <Empty
          title="No change request has this id"
          action={
            <LinkButton to="/rollouts" search={{ tab: 'requests' }}>
              All change requests
            </LinkButton>
          }
        />
      </Page>
    )
  }
  return (
    <Loaded query={request} rows={10}>
      {(found) => <Details key={id} request={found} />}
    </Loaded>
  )
}

const Details = ({ request }: { request: ChangeRequest }) => (
  <Page
    title={request.title}
    above={
      <>
        {LIST} › {request.id}
      </>
    }
    lead={
      <span className={classes.lead}>
        <Status strong view={requestView(request)} />
        <span>
          requested <Clock at={request.requested_at} /> by {request.requested_by}
        </span>
        {request.team && <span>team {request.team}</span>}
      </span>
    }
  >
    <Outcome request={request} />
    {request.state === 'open' && request.effect.failures && (
      <div className={classes.outcome}>
        <FailureNote failures={request.effect.failures} />
      </div>
    )}
    <div className={`${columns.columns} ${classes.page}`}>
      <div>
        <Consequences request={request} />
        <Changes request={request} />
        <Recipients request={request} />
      </div>
      <div>
        <Review request={request} />
      </div>
    </div>
    {(request.state === 'open' || request.can_withdraw) && <DecisionForm request={request} />}
  </Page>
)
