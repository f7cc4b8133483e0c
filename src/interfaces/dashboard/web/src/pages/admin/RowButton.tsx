import { RoleButton } from '~/session/RoleButton'

interface Props {
  verb: string
  /** The name of the row's item. */
  name: string
  isDangerous?: boolean
  why?: string
  onClick: () => void
}

/** The button in a row that opens a dialog for an administrator. */
export const RowButton = ({ verb, name, isDangerous, ...props }: Props) => (
  <RoleButton
    needs="admin"
    variant="subtle"
    color={isDangerous ? 'danger' : undefined}
    aria-label={`${verb} ${name}`}
    {...props}
  >
    {verb}…
  </RoleButton>
)
