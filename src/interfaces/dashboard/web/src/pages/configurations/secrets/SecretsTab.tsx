import { IconPlus } from '@tabler/icons-react'
import { useQuery } from '@tanstack/react-query'
import { getRouteApi } from '@tanstack/react-router'
import { useState, type ReactNode } from 'react'
import { deleteSecret, secretsQuery } from '~/api/secrets'
import type { Secret } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { RoleButton } from '~/session/RoleButton'
import { useTeam } from '~/session/team'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { NameSearch } from '~/ui/NameSearch'
import { Page } from '~/ui/Page'
import { KeyNote } from './KeyNote'
import { SecretDialog } from './SecretDialog'
import { SecretsTable } from './SecretsTable'

const route = getRouteApi('/configurations')

/** The minimum length of a list with a search field. */
const MANY = 12

export function SecretsTab({ tabs }: { tabs: ReactNode }) {
  const { text: wanted = '' } = route.useSearch()
  const secrets = useQuery(secretsQuery)
  const [editing, setEditing] = useState<Secret | 'new'>()
  const [deleting, setDeleting] = useState<Secret>()
  const known = secrets.data ?? []
  const team = useTeam()
  const newButton = (
    <RoleButton needs="operator" leftSection={<IconPlus size={15} />} onClick={() => setEditing('new')}>
      New secret
    </RoleButton>
  )
  return (
    <Page
      title="Configurations"
      lead="Agents get these values, and Ampora never shows them. A person who controls a receiving agent can read them."
      actions={newButton}
    >
      {tabs}
      {known.length > 0 && !team && <KeyNote />}
      {(wanted || known.length > MANY) && <NameSearch label="Find a secret" text={wanted} />}
      <Loaded query={secrets}>
        {(all) => {
          const found = all.filter(({ name }) => name.includes(wanted))
          if (found.length) return <SecretsTable secrets={found} onEdit={setEditing} onDelete={setDeleting} />
          if (wanted) return <Empty title={`No secret is called “${wanted}”`} />
          return (
            <Empty title="No secrets yet" action={newButton}>
              Store a password or an API key here, and write <code>{'${ampora:secret.NAME}'}</code> in a configuration.
            </Empty>
          )
        }}
      </Loaded>
      {editing && (
        <SecretDialog
          secret={editing === 'new' ? undefined : editing}
          taken={known}
          onClose={() => setEditing(undefined)}
        />
      )}
      {deleting && (
        <ConfirmDialog
          title={`Delete ${deleting.name}`}
          verb="Delete secret"
          isDangerous
          run={() => deleteSecret(deleting)}
          onClose={() => setDeleting(undefined)}
        >
          None of its values is offered again. This cannot be undone.
        </ConfirmDialog>
      )}
    </Page>
  )
}
