import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { deletePackage, packagesQuery } from '~/api/packages'
import type { Package } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { packageName } from '~/domain/collector'
import { bytes } from '~/domain/figures'
import { listed, plural } from '~/domain/format'
import { useTeam } from '~/session/team'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { Toned } from '~/ui/Toned'
import { RowButton } from './RowButton'
import classes from './AdminPage.module.css'

/** Lists the collectors that groups can give their hosts. The browser uploads none, because it must not hold the key. */
export function Packages() {
  const packages = useQuery(packagesQuery)
  const [deleting, setDeleting] = useState<Package>()
  const shared = useTeam() ? 'Packages belong to the whole cluster.' : undefined
  return (
    <Section title="Packages">
      <Loaded query={packages} rows={2}>
        {(items) =>
          items.length > 0 && (
            <Table columns={['Collector', 'Files', 'Groups']} hasActions>
              {items.map((it) => (
                <tr key={packageName(it)}>
                  <td>
                    <b>{packageName(it)}</b>
                  </td>
                  <td>
                    {it.files.map(({ platform, size, nodes }) => (
                      <div key={platform}>
                        {platform}, {bytes(size)}
                        {nodes && ', '}
                        {nodes?.length
                          ? `on ${plural(nodes.length, 'node')}`
                          : nodes && <Toned tone="bad">lost: upload it again</Toned>}
                      </div>
                    ))}
                  </td>
                  <td>{listed(it.groups) || <span className="quiet">No group</span>}</td>
                  <td>
                    <RowButton
                      verb="Delete"
                      name={packageName(it)}
                      why={shared ?? (it.groups.length ? 'A group runs it, or can go back to it.' : undefined)}
                      isDangerous
                      onClick={() => setDeleting(it)}
                    />
                  </td>
                </tr>
              ))}
            </Table>
          )
        }
      </Loaded>
      <p className={classes.none}>
        A package is a collector that a group can roll out to hosts with <code>ampora-supervisor</code>. Sign and upload
        one with <code>ampora admin packages put FILE --key KEY</code>.
      </p>
      {deleting && (
        <ConfirmDialog
          title={`Delete ${packageName(deleting)}`}
          verb="Delete package"
          isDangerous
          run={() => deletePackage(deleting)}
          onClose={() => setDeleting(undefined)}
        >
          Groups can no longer return to the revisions that had it. No agent changes.
        </ConfirmDialog>
      )}
    </Section>
  )
}
