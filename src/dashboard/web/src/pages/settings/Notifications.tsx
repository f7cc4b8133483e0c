import { Button } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState, type ReactNode } from 'react'
import { deleteNotification, notificationsQuery, testNotification } from '~/api/notifications'
import type { Notification } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { plural } from '~/domain/format'
import { useIsAtLeast } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { Failure } from '~/ui/Failure'
import { Loaded } from '~/ui/Loaded'
import { Note } from '~/ui/Note'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { FORMATS, NotificationDialog } from './NotificationDialog'
import classes from './SettingsPage.module.css'

/** Lists notifications. Only administrators see them. */
export function Notifications() {
  const isAdmin = useIsAtLeast('admin')
  const list = useQuery({ ...notificationsQuery, enabled: isAdmin })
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
      {isAdmin ? (
        <Loaded query={list}>{({ items }) => <List rows={items.map(row)} />}</Loaded>
      ) : (
        <p className={classes.none}>Only administrators see and change them.</p>
      )}
      {test.error && <Failure title={`The test message did not reach ${test.variables}`} error={test.error} />}
      {test.isSuccess && <Note tone="ok" title={`The receiver of ${test.variables} accepted the test message`} />}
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
    return <p className={classes.none}>Nobody gets a message about rollouts, lost data or lost nodes.</p>
  return (
    <table className={table.table}>
      <thead>
        <tr>
          <th>Name</th>
          <th>Messages</th>
          <th>Delivery</th>
          <th>
            <span className="unseen">Actions</span>
          </th>
        </tr>
      </thead>
      <tbody>{rows}</tbody>
    </table>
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
      <div className="quiet">
        {FORMATS.find(({ value }) => value === item.format)?.label ?? item.format}
        {item.signed && ', signed'}
      </div>
    </td>
    <td>
      {item.kinds.includes('*') ? 'All kinds' : item.kinds.join(', ')}
      {item.group && <div className="quiet">only about {item.group}</div>}
    </td>
    <td>
      <Delivery item={item} />
      {item.waiting > 0 && <div className="quiet">{plural(item.waiting, 'message')} waiting</div>}
      {item.dropped > 0 && <div className="quiet">{plural(item.dropped, 'message')} given up</div>}
    </td>
    <td className={classes.buttons}>
      <Button variant="subtle" aria-label={`Test ${item.name}`} loading={isTesting} onClick={onTest}>
        Test
      </Button>
      <Button variant="subtle" aria-label={`Edit ${item.name}`} onClick={onEdit}>
        Edit…
      </Button>
      <Button variant="subtle" color="danger" aria-label={`Delete ${item.name}`} onClick={onDelete}>
        Delete…
      </Button>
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
        <div className={classes.error}>{failure.error}</div>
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
