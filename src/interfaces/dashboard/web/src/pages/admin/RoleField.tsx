import { Radio } from '@mantine/core'
import { ROLES, type Role } from '~/session/permission'
import classes from './AdminPage.module.css'

export const RoleField = ({ value, onChange }: { value: Role; onChange: (role: Role) => void }) => (
  <Radio.Group label="Role" value={value} onChange={(next) => onChange(next as Role)}>
    <div className={classes.roles}>
      {Object.entries(ROLES).map(([key, { label, description }]) => (
        <Radio key={key} value={key} label={label} description={description} />
      ))}
    </div>
  </Radio.Group>
)
