export const TeamCell = ({ team, none = 'None' }: { team?: string | null; none?: string }) => (
  <td className={team ? undefined : 'quiet'}>{team ?? none}</td>
)
