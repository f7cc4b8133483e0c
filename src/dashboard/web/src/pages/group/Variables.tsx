import { useDisclosure } from '@mantine/hooks'
import type { Group } from '~/api/types'
import { GroupDialog } from '~/changes/GroupDialog'
import { useIsAtLeast } from '~/session/permission'
import { Section } from '~/ui/Section'
import { EditLink } from './EditLink'
import classes from './GroupPage.module.css'

/** Operators receive every value. A page that is merely open should not show those that look like credentials. */
const CREDENTIAL = /key|token|secret|pass|credential|auth|:\/\/[^/]*@/i

export function Variables({ group }: { group: Group }) {
  const [isEditing, { open, close }] = useDisclosure(false)
  const hasValues = useIsAtLeast('operator')
  const variables = Object.entries(group.variables)
  return (
    <Section title="Variables" aside={<EditLink what="variables" onClick={open} />}>
      {variables.length > 0 && (
        <dl className={classes.variables}>
          {variables.map(([name, value]) => (
            <div key={name}>
              <dt className="clip" title={name}>
                <code>{name}</code>
              </dt>
              <dd className="clip">
                {hasValues && !CREDENTIAL.test(`${name} ${value}`) ? <code title={value}>{value}</code> : 'Hidden'}
              </dd>
            </div>
          ))}
        </dl>
      )}
      <p className={classes.remark}>
        {!variables.length && 'The group has none. '}A configuration uses a variable as <code>{'${ampora:NAME}'}</code>.
      </p>
      {isEditing && <GroupDialog group={group} onClose={close} />}
    </Section>
  )
}
