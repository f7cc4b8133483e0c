import { Button } from '@mantine/core'
import { useInfiniteQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { changeRequestsQuery } from '~/api/change-requests'
import type { ChangeRequest } from '~/api/types'
import { objectingGroups, requestView } from '~/domain/approval'
import { plural } from '~/domain/format'
import { Empty } from '~/ui/Empty'
import { LinkButton } from '~/ui/LinkButton'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Status } from '~/ui/Status'
import { Table } from '~/ui/Table'
import { Clock } from '~/ui/Time'
import classes from './RolloutsPage.module.css'

const List = ({ requests }: { requests: ChangeRequest[] }) => (
  <Table columns={['Change', 'State', 'Groups', 'Requested']}>
    {requests.map((request) => (
      <Row key={request.id} request={request} />
    ))}
  </Table>
)

/** The requests that wait for a decision, if there are any. */
export function OpenRequests() {
  const requests = useInfiniteQuery(changeRequestsQuery({ state: 'open' })).data
  if (!requests?.length) return null
  return (
    <div className={classes.requests}>
      <Section title={`${plural(requests.length, 'change waits', 'changes wait')} for approval`}>
        <List requests={requests} />
      </Section>
    </div>
  )
}

/** All requests, newest first. */
export function AllRequests() {
  const requests = useInfiniteQuery(changeRequestsQuery({}))
  return (
    <>
      <Loaded query={requests}>
        {(found) =>
          found.length ? (
            <List requests={found} />
          ) : (
            <Empty title="No change requests yet" action={<LinkButton to="/groups">Groups</LinkButton>}>
              To have the changes of a group reviewed, choose “Edit” on its page and set “Approval” under “Options”.
            </Empty>
          )
        }
      </Loaded>
      {requests.hasNextPage && (
        <Button mt={16} loading={requests.isFetchingNextPage} onClick={() => void requests.fetchNextPage()}>
          Show older
        </Button>
      )}
    </>
  )
}

const Row = ({ request }: { request: ChangeRequest }) => (
  <tr>
    <td className={classes.name}>
      <Link to="/rollouts/requests/$id" params={{ id: request.id }}>
        <b>{request.title}</b>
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
      <Clock at={request.requested_at} /> by {request.requested_by}
    </td>
  </tr>
)
