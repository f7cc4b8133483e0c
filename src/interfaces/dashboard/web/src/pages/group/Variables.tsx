import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { SCOPE } from '~/api/scope'
import { secretsQuery } from '~/api/secrets'
import type { Group } from '~/api/types'
import { GroupDialog } from '~/changes/GroupDialog'
import { redactVariables } from '~/domain/group'
import { Section } from '~/ui/Section'
import { Time } from '~/ui/Time'
import { EditLink } from './EditLink'
import classes from './GroupPage.module.css'

export function Variables({ group }: { group: Group }) {
  const [isEditing, { open, close }] = useDisclosure(false)
  const variables = Object.entries(redactVariables(group.variables))
  // Secrets do not leave their cluster.
  const all = useQuery({ ...secretsQuery, enabled: !SCOPE }).data ?? []
  const secrets = all.filter(({ used_by }) => used_by.some((user) => user.group === group.name))
  const isEmpty = !variables.length && !secrets.length
  return (
    <Section title="Variables and secrets" aside={<EditLink what="variables" onClick={open} />}>
      {!isEmpty && (
        <dl className={classes.variables}>
          {variables.map(([name, value]) => (
            <div key={name}>
              <dt className="clip" title={name}>
                <code>{name}</code>
              </dt>
              <dd className="clip">
                <code title={value}>{value}</code>
              </dd>
            </div>
          ))}
          {secrets.map(({ name, updated_at }) => (
            <div key={`secret.${name}`}>
              <dt className="clip" title={name}>
                <Link to="/configurations" search={{ tab: 'secrets', text: name }}>
                  <code>{name}</code>
                </Link>
              </dt>
              <dd className="clip">
                Secret, changed <Time at={updated_at} />
              </dd>
            </div>
          ))}
        </dl>
      )}
      <p className={classes.remark}>
        {isEmpty && 'The group has none. '}A configuration uses a variable as <code>{'${ampora:NAME}'}</code>.
      </p>
      {isEditing && <GroupDialog group={group} onClose={close} />}
    </Section>
  )
}
