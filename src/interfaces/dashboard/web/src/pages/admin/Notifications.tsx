import { Button } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState, type ReactNode } from 'react'
import { deleteNotification, notificationsQuery, testNotification } from '~/api/notifications'
import type { Notification } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { plural } from '~/domain/format'
import { RoleButton } from '~/session/RoleButton'
import { Failure } from '~/ui/Failure'
import { Loaded } from '~/ui/Loaded'
import { Note } from '~/ui/Note'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { FORMATS, NotificationDialog } from './NotificationDialog'
import { RowButton } from './RowButton'
import classes from './AdminPage.module.css'

/** Lists notifications. */
export function Notifications() {
  const list = useQuery(notificationsQuery)
  const [editing, setEditing] = useState<Notification | 'new'>()
  const [deleting, setDeleting] = useState<Notification>()
  const test = useMutation({ mutationFn: testNotification })
  const row = (item: Notification) => (
    <Row
      key={item.name}
      item={item}
      isTesting={test.isPending && test.variables === item.name}
      onTest={() => test.mutate(item.name)}
      onEdit={() => setEditing(item)}
      onDelete={() => setDeleting(item)}
    />
  )
  return (
    <Section
      title="Notifications"
      aside={
        <RoleButton needs="admin" onClick={() => setEditing('new')}>
          New notification
        </RoleButton>
      }
    >
      <Loaded query={list}>{({ items }) => <List rows={items.map(row)} />}</Loaded>
      <div className={classes.result} role="status">
        {test.error && <Failure title={`The test message did not reach ${test.variables}`} error={test.error} />}
        {test.isSuccess && <Note tone="ok" title={`The receiver of ${test.variables} accepted the test message`} />}
      </div>
      {editing && list.data && (
        <NotificationDialog
          stored={editing === 'new' ? undefined : editing}
          takenNames={list.data.items.map(({ name }) => name)}
          knownKinds={list.data.known_kinds}
          onClose={() => setEditing(undefined)}
        />
      )}
      {deleting && (
        <ConfirmDialog
          title={`Delete ${deleting.name}`}
          verb="Delete notification"
          isDangerous
          run={() => deleteNotification(deleting.name)}
          onClose={() => setDeleting(undefined)}
        >
          Its receiver gets no further messages.{' '}
          {deleting.waiting > 0 && `This gives up ${plural(deleting.waiting, 'waiting message')}.`}
        </ConfirmDialog>
      )}
    </Section>
  )
}

function List({ rows }: { rows: ReactNode[] }) {
  if (!rows.length)
    return (
      <p className={classes.none}>
        None yet. A notification posts messages about rollouts, change requests, policies, lost data and lost nodes.
      </p>
    )
  return (
    <Table columns={['Name', 'Messages', 'State']} hasActions>
      {rows}
    </Table>
  )
}

interface RowProps {
  item: Notification
  isTesting: boolean
  onTest: () => void
  onEdit: () => void
  onDelete: () => void
}

const Row = ({ item, isTesting, onTest, onEdit, onDelete }: RowProps) => (
  <tr>
    <td>
      <b>{item.name}</b>
      <div className="quiet">{FORMATS.find(({ value }) => value === item.format)?.label ?? item.format}</div>
    </td>
    <td>
      {item.kinds.includes('*') ? 'All kinds' : item.kinds.join(', ')}
      {item.team && <div className="quiet">only for team {item.team}</div>}
      {item.group && <div className="quiet">only about {item.group}</div>}
    </td>
    <td>
      <Delivery item={item} />
      {item.waiting > 0 && <div className="quiet">{plural(item.waiting, 'message')} waiting</div>}
      {item.dropped > 0 && <div className="quiet">{plural(item.dropped, 'message')} given up</div>}
    </td>
    <td>
      <Button variant="subtle" aria-label={`Test ${item.name}`} loading={isTesting} onClick={onTest}>
        Test
      </Button>
      <RowButton verb="Edit" name={item.name} onClick={onEdit} />
      <RowButton verb="Delete" name={item.name} isDangerous onClick={onDelete} />
    </td>
  </tr>
)

function Delivery({ item: { lost, failure, delivered_at } }: { item: Notification }) {
  if (lost) return <Toned tone="bad">Lost with the secrets key: set it again</Toned>
  if (failure) {
    return (
      <>
        <Toned tone="warn">
          First failed <Time at={failure.since} />
        </Toned>
        <div className={classes.text}>{failure.error}</div>
      </>
    )
  }
  if (!delivered_at) return <span className="quiet">Nothing delivered yet</span>
  return (
    <Toned tone="ok">
      Delivered <Time at={delivered_at} />
    </Toned>
  )
}
