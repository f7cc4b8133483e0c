import { Button } from '@mantine/core'
import { IconChevronRight } from '@tabler/icons-react'
import { useEffect, useRef, useState, type FormEvent, type ReactNode } from 'react'
import type { Change, ChangeOptions } from '~/api/changes'
import type { ApiError } from '~/api/client'
import { useRefresh } from '~/api/refresh'
import type { Effect, ExpectedDrop, VersionFailure } from '~/api/types'
import { exposedBy } from '~/domain/effect'
import { FailureNote } from '~/parts/Failures'
import { ActionButton } from '~/ui/ActionButton'
import { ConfirmNumber, isConfirmed } from '~/ui/ConfirmNumber'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { Note } from '~/ui/Note'
import { ApprovalNote } from './ApprovalFields'
import { EffectView, type Declaration } from './EffectView'
import { ExpectedDropFields } from './ExpectedDropFields'
import { optionsText, PlanOptions } from './PlanOptions'
import { useChange } from './use-change'
import { RefusalReason } from './Violations'
import classes from './ChangeDialog.module.css'

interface Props<T extends { effect?: Effect }> {
  /** Names the target. A function receives the answer to the dry run. */
  title: ReactNode | ((preview?: T) => ReactNode)
  /** The label of the button. A function receives the answer to the dry run. */
  verb: string | ((preview?: T) => string)
  /** The request, or a sentence that says what the form still needs. */
  change: Change<T> | string
  /** Going back follows no plan, and is possible even if the node cannot compute its effect in time. */
  goesBack?: boolean
  isDangerous?: boolean
  /** The id of the open rollout that the request may have to replace. */
  openRollout?: string | null
  /** Whether the data gate watches the change, so that the operator can declare a drop. */
  hasDataGate?: boolean
  /** The drop that the dialog proposes. */
  expectedDrop?: ExpectedDrop
  /** Whether the dialog proposes a rollout that never goes back by itself. */
  isOneWay?: boolean
  size?: number
  /** The fields. A function receives the answer to the dry run, or the reason why the node refused it. */
  children?: ReactNode | ((dryRun: { preview?: T; problem?: ApiError }) => ReactNode)
  /** Further fields, which are folded under *Options*. */
  options?: (preview?: T) => ReactNode
  /** The failures of the version, for as long as no dry run names any. */
  failures?: VersionFailure[]
  /** Runs after the change was made, but not after a request for approval. */
  onDone?: (answer: T | undefined) => unknown
  onClose: () => void
}

/** Shows the effect of a change while the operator edits it, and makes the change or requests its approval. */
export function ChangeDialog<T extends { effect?: Effect }>(props: Props<T>) {
  const { title, verb, change, children, onDone, onClose } = props
  const [options, setOptions] = useState<ChangeOptions>({
    expected_drop: props.expectedDrop,
    one_way: props.isOneWay || undefined,
  })
  const [allowsMissingFor, allowMissingFor] = useState<string>()
  const [typed, setTyped] = useState('')
  const refresh = useRefresh()
  const lacks = typeof change === 'string' ? change : options.skip_plan?.trim() === '' ? 'Give a reason.' : undefined
  const request = typeof change === 'string' || lacks ? undefined : change
  // Missing components are accepted only for the request that lacked them.
  const key = JSON.stringify(request?.key)
  const expected_drop = props.hasDataGate ? options.expected_drop : undefined
  const all = { ...options, expected_drop, allow_missing: (request && allowsMissingFor === key) || undefined }
  const { preview, isChecking, problem, checkAgain, sending, send } = useChange(request, all, async (answer) => {
    // Leave the page first, because its resource may no longer exist.
    await onDone?.(answer)
    await refresh()
    onClose()
  })
  const { mutation } = sending
  const effect = preview?.effect
  const blockedBy = problem?.code === 'rollout_open' ? props.openRollout : undefined
  // The approver confirms the number for a request.
  const exposed = effect && !sending.isRequest ? exposedBy(effect) : 0
  const disabledReason =
    lacks ??
    sending.lacks ??
    (isChecking ? 'The effect is being computed.' : undefined) ??
    (preview || (props.goesBack && problem?.isTemporary) ? undefined : 'The change was not accepted.') ??
    (isConfirmed(typed, exposed) ? undefined : 'Type the number of agents.')
  const submit = (event: FormEvent) => {
    event.preventDefault()
    if (!disabledReason && !mutation.isPending) send()
  }
  const failures = effect?.failures ?? props.failures
  const isRefused = Boolean(effect?.validations?.some(({ outcome }) => outcome === 'refused'))
  const hasFailed = (Boolean(failures?.length) || isRefused) && !props.goesBack
  const declaration = props.hasDataGate
    ? { value: expected_drop, onChange: (drop?: ExpectedDrop) => setOptions({ ...options, expected_drop: drop }) }
    : undefined
  const label = typeof verb === 'string' ? verb : verb(preview)
  return (
    <Dialog onClose={onClose} title={typeof title === 'function' ? title(preview) : title} size={props.size ?? 680}>
      <form className={`${dialog.dialog} ${classes.form}`} onSubmit={submit}>
        {typeof children === 'function' ? children({ preview, problem }) : children}
        {problem && <Refusal problem={problem} onAllowMissing={() => allowMissingFor(key)} onRetry={checkAgain} />}
        <FailureNote failures={failures} />
        <ApprovalNote effect={effect} />
        {!problem && <Preview {...{ effect, isChecking, lacks, declaration }} />}
        {!request?.lacksComment && sending.commentField}
        <ConfirmNumber size={exposed} typed={typed} onType={setTyped} />
        {mutation.error && <Failure title="Nothing was changed" error={mutation.error} />}
        <Footer
          isNeeded={Boolean(blockedBy || props.expectedDrop || props.isOneWay)}
          chosen={sending.lacks ?? optionsText(effect, all, sending.isRequest)}
          options={
            <>
              {props.options?.(preview)}
              {!props.goesBack && (
                <PlanOptions
                  effect={effect}
                  blockedBy={blockedBy}
                  hasDataGate={props.hasDataGate}
                  options={options}
                  onChange={setOptions}
                />
              )}
              {declaration && (Boolean(effect?.starts.length) || options.expected_drop || props.expectedDrop) && (
                <ExpectedDropFields {...declaration} />
              )}
              {sending.skipFields}
            </>
          }
        >
          <Button onClick={onClose}>Cancel</Button>
          <ActionButton
            type="submit"
            variant="filled"
            color={props.isDangerous || hasFailed ? 'danger' : undefined}
            why={disabledReason}
            loading={mutation.isPending}
          >
            {sending.verbOr(hasFailed ? `${label} anyway` : label)}
          </ActionButton>
        </Footer>
      </form>
    </Dialog>
  )
}

interface FooterProps {
  options: ReactNode
  /** The options in words. */
  chosen: string
  /** Whether the change cannot go on without an option. */
  isNeeded: boolean
  /** The buttons. */
  children: ReactNode
}

/** The folded options, and the buttons. The button that unfolds them appears only if there are some. */
function Footer({ options, chosen, isNeeded, children }: FooterProps) {
  const [isOpen, setOpen] = useState(false)
  const fields = useRef<HTMLDivElement>(null)
  useEffect(() => setOpen((before) => before || isNeeded), [isNeeded])
  useEffect(() => void (isOpen && fields.current?.scrollIntoView({ block: 'nearest' })), [isOpen])
  return (
    <>
      <div ref={fields} className={classes.options} hidden={!isOpen}>
        {options}
      </div>
      <div className={dialog.buttons}>
        <p className={classes.chosen}>
          <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            <IconChevronRight size={14} aria-hidden />
            Options
          </button>
          <span className="quiet">{chosen}</span>
        </p>
        {children}
      </div>
    </>
  )
}

interface PreviewProps {
  effect?: Effect
  isChecking: boolean
  lacks?: string
  declaration?: Declaration
}

const Preview = ({ effect, isChecking, lacks, declaration }: PreviewProps) => (
  <div className={classes.preview} aria-busy={isChecking}>
    {effect ? (
      <EffectView effect={effect} declaration={declaration} />
    ) : (
      <p role="status">{lacks ?? 'Computing the effect…'}</p>
    )}
  </div>
)

interface RefusalProps {
  problem: ApiError
  onAllowMissing: () => void
  onRetry: () => void
}

/** Explains why a dry run failed, and offers a remedy if there is one. */
function Refusal({ problem, onAllowMissing, onRetry }: RefusalProps) {
  const remedy =
    problem.code === 'components_missing' ? (
      <Button onClick={onAllowMissing}>Continue anyway</Button>
    ) : (
      problem.isTemporary && <Button onClick={onRetry}>Check again</Button>
    )
  const title = problem.isTemporary ? 'The effect could not be computed' : 'This change cannot be made'
  return (
    <Note tone="bad" title={title} actions={remedy}>
      <RefusalReason problem={problem} />
    </Note>
  )
}
