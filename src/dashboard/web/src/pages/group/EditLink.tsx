import { RoleButton } from '~/session/RoleButton'

/** The button in the heading of a section that opens its editor. */
export const EditLink = ({ what, onClick }: { what: string; onClick: () => void }) => (
  <RoleButton
    needs="operator"
    variant="transparent"
    aria-label={`Edit ${what}`}
    h="auto"
    p={0}
    bd={0}
    fz="inherit"
    fw={400}
    c="var(--accent-text)"
    onClick={onClick}
  >
    Edit
  </RoleButton>
)
