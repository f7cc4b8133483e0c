import { useMutation, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { deletePolicy, policiesQuery, policyLibraryQuery, putPolicy } from '~/api/policies'
import { useRefresh } from '~/api/refresh'
import type { LibraryPolicy, Policy } from '~/api/types'
import { Violations } from '~/changes/Violations'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { MODES } from '~/domain/policies'
import { RoleButton } from '~/session/RoleButton'
import { useSharedReason } from '~/session/team'
import { Coded } from '~/ui/Coded'
import { Failure } from '~/ui/Failure'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { PolicyDialog } from './PolicyDialog'
import { RowButton } from './RowButton'
import classes from './AdminPage.module.css'

/** Lists the policies, each with the groups that break it. */
export function Policies() {
  const policies = useQuery(policiesQuery())
  const [editing, setEditing] = useState<{ stored?: Policy }>()
  const [deleting, setDeleting] = useState<string>()
  return (
    <Section
      title="Policies"
      aside={
        <RoleButton needs="admin" onClick={() => setEditing({})}>
          New policy
        </RoleButton>
      }
    >
      <Loaded query={policies} rows={2}>
        {(items) =>
          items.length ? (
            <Table className={classes.policies} columns={['Name', 'Mode', 'Message', 'Broken by']} hasActions>
              {items.map((it) => (
                <Row
                  key={it.name}
                  policy={it}
                  onEdit={() => setEditing({ stored: it })}
                  onDelete={() => setDeleting(it.name)}
                />
              ))}
            </Table>
          ) : (
            <p className={classes.none}>None yet. A policy warns about a change of a group, or refuses it.</p>
          )
        }
      </Loaded>
      {editing && <PolicyDialog {...editing} onClose={() => setEditing(undefined)} />}
      {deleting && (
        <ConfirmDialog
          title={`Delete ${deleting}`}
          verb="Delete policy"
          isDangerous
          run={() => deletePolicy(deleting)}
          onClose={() => setDeleting(undefined)}
        >
          Changes no longer have to pass it. No agent changes.
        </ConfirmDialog>
      )}
    </Section>
  )
}

function Row({ policy, onEdit, onDelete }: { policy: Policy; onEdit: () => void; onDelete: () => void }) {
  const { name, team, mode, message, expression, groups, violations } = policy
  const shared = useSharedReason(policy)
  return (
    <tr>
      <td>
        <b>{name}</b>
        {team && <div className="quiet">only for team {team}</div>}
      </td>
      <td>{MODES[mode].label}</td>
      <td className={classes.text}>
        <Coded text={message} />
        <details>
          <summary>{groups ? 'Expression, for some groups' : 'Expression'}</summary>
          <pre>{expression}</pre>
          {groups && (
            <p>
              Only where <code>{groups}</code>
            </p>
          )}
        </details>
      </td>
      <td>
        {violations.length ? <Violations items={violations} of="policy" /> : <span className="quiet">No group</span>}
      </td>
      <td>
        <RowButton verb="Edit" name={name} why={shared} onClick={onEdit} />
        <RowButton verb="Delete" name={name} why={shared} isDangerous onClick={onDelete} />
      </td>
    </tr>
  )
}

/** Offers the policies that come with Ampora, and that are not installed yet. */
export function PolicyLibrary() {
  const stored = useQuery(policiesQuery()).data
  const offers = useQuery(policyLibraryQuery).data?.filter(({ name }) => stored?.every((it) => it.name !== name))
  const [template, setTemplate] = useState<LibraryPolicy>()
  const refresh = useRefresh()
  const install = useMutation({
    mutationFn: ({ name, expression, message, mode }: LibraryPolicy) =>
      putPolicy(name, { expression: expression.trimEnd(), message, mode }),
    onSuccess: () => refresh(['policies']),
  })
  if (!offers?.length) return null
  return (
    <Section title="Ready to install">
      <Table columns={['Name', 'Mode', 'Rule']} hasActions>
        {offers.map((offer) => (
          <tr key={offer.name}>
            <td>
              <b>{offer.name}</b>
            </td>
            <td>{MODES[offer.mode].label}</td>
            <td>{offer.summary}</td>
            <td>
              <RoleButton
                needs="admin"
                variant="subtle"
                aria-label={`Install ${offer.name}`}
                loading={install.isPending && install.variables === offer}
                onClick={() => (offer.allowed ? setTemplate(offer) : install.mutate(offer))}
              >
                {offer.allowed ? 'Install…' : 'Install'}
              </RoleButton>
            </td>
          </tr>
        ))}
      </Table>
      <div className={classes.result}>
        {install.error && <Failure title={`${install.variables.name} was not installed`} error={install.error} />}
      </div>
      {template && <PolicyDialog template={template} onClose={() => setTemplate(undefined)} />}
    </Section>
  )
}
