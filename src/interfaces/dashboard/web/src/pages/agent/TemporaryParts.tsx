import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { groupQuery, putGroup } from '~/api/groups'
import type { Group, Part } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { hostSelector } from '~/domain/parts'
import { RoleButton } from '~/session/RoleButton'
import { Note } from '~/ui/Note'
import { TimeLeft } from '~/ui/Time'

/** The temporary parts that a group has for one host. */
export function TemporaryParts({ host, group: name }: { host: string; group: string }) {
  const group = useQuery(groupQuery(name)).data
  return group?.parts.map(
    (part) =>
      part.until &&
      part.selector === hostSelector(host) && <PartNote key={part.name} group={group} part={part} until={part.until} />,
  )
}

function PartNote({ group, part, until }: { group: Group; part: Part; until: string }) {
  const [isEnding, { open, close }] = useDisclosure(false)
  return (
    <>
      <Note
        tone="next"
        title={`${part.name}@${part.version} is a temporary part of this host`}
        actions={
          <RoleButton needs="operator" onClick={open}>
            End now…
          </RoleButton>
        }
      >
        It ends in <TimeLeft until={until} />.
      </Note>
      {isEnding && (
        <ChangeDialog
          title={`End ${part.name} on this host`}
          verb="End part"
          change={putGroup(group, { parts: group.parts.filter((one) => one !== part) }, group.resource_version)}
          onClose={close}
        />
      )}
    </>
  )
}
