import { Button, NativeSelect } from '@mantine/core'
import { useInfiniteQuery } from '@tanstack/react-query'
import { getRouteApi, Link } from '@tanstack/react-router'
import { changeRequestsQuery } from '~/api/change-requests'
import type { ChangeRequest } from '~/api/types'
import { objectingGroups, REQUEST_STATES, requestView } from '~/domain/approval'
import { Empty } from '~/ui/Empty'
import { LinkButton } from '~/ui/LinkButton'
import { Loaded } from '~/ui/Loaded'
import { Page } from '~/ui/Page'
import { Status } from '~/ui/Status'
import { Table } from '~/ui/Table'
import { Time } from '~/ui/Time'
import classes from './ChangeRequestsPage.module.css'

const route = getRouteApi('/change-requests')

const STATES = Object.entries(REQUEST_STATES).map(([value, { label }]) => ({
  value: value as ChangeRequest['state'],
  label,
}))

/** Lists open requests first. The node sends the newest first. */
const sorted = (requests: ChangeRequest[]) =>
  requests.toSorted((a, b) => Number(b.state === 'open') - Number(a.state === 'open'))

export function ChangeRequestsPage() {
  const search = route.useSearch()
  const navigate = route.useNavigate()
  const state = STATES.find(({ value }) => value === search.state)?.value
  const requests = useInfiniteQuery(changeRequestsQuery({ state }))
  return (
    <Page title="Change requests" lead="A change of a group that needs approval waits here for a second person.">
      <NativeSelect
        className={classes.filter}
        size="xs"
        aria-label="State"
        data={[{ value: '', label: 'All states' }, ...STATES]}
        value={state ?? ''}
        onChange={(event) =>
          void navigate({ search: { state: event.currentTarget.value || undefined }, replace: true })
        }
      />
      <Loaded query={requests}>
        {(found) =>
          found.length ? (
            <Table columns={['Change', 'State', 'Groups', 'Requested']}>
              {sorted(found).map((request) => (
                <Row key={request.id} request={request} />
              ))}
            </Table>
          ) : state ? (
            <Empty title="No change request matches" action={<LinkButton to="/change-requests">Show all</LinkButton>} />
          ) : (
            <Empty title="No change requests yet" action={<LinkButton to="/groups">Groups</LinkButton>}>
              To have the changes of a group reviewed, choose “Edit” on its page and set “Approval”.
            </Empty>
          )
        }
      </Loaded>
      {requests.hasNextPage && (
        <Button mt={16} loading={requests.isFetchingNextPage} onClick={() => void requests.fetchNextPage()}>
          Show older
        </Button>
      )}
    </Page>
  )
}

const Row = ({ request }: { request: ChangeRequest }) => (
  <tr>
    <td className={classes.title}>
      <Link to="/change-requests/$id" params={{ id: request.id }}>
        {request.title}
      </Link>
      <p className="quiet">
        Change request {request.id}
        {request.comment && `: ${request.comment}`}
      </p>
    </td>
    <td>
      <Status view={requestView(request)} />
      {request.decision?.by && <p className="quiet">by {request.decision.by}</p>}
    </td>
    <td>{objectingGroups(request).join(', ')}</td>
    <td className="quiet">
      <Time at={request.requested_at} /> by {request.requested_by}
    </td>
  </tr>
)
