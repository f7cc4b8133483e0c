import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { agentsPageQuery, desiredConfigQuery } from '~/api/agents'
import type { AgentRow, Group } from '~/api/types'
import { sentence } from '~/domain/format'
import { membersFilter } from '~/filter/terms'
import { DesiredFiles } from '~/parts/DesiredFiles'
import { Coded } from '~/ui/Coded'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { Note } from '~/ui/Note'
import { selectOf } from '~/ui/select'

/** Shows the file of one member, because selectors and labels can give each member another. */
export function MergedFileDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  const [selector, setSelector] = useState('')
  const [chosen, setChosen] = useState<string>()
  const filter = membersFilter(group.name, selector || '*')
  const members = useQuery(agentsPageQuery({ filter, sort: 'name', labels: [] }))
  const agents = members.data?.items ?? []
  const agent = agents.find(({ instance_uid }) => instance_uid === chosen) ?? agents[0]
  const selectors = group.parts.flatMap((part) => part.selector ?? [])
  return (
    <Dialog onClose={onClose} title={`The file of a member of ${group.name}`} size={860}>
      <div className={dialog.dialog}>
        <div className={dialog.row}>
          {selectors.length > 0 && (
            <NativeSelect
              label="Among"
              {...selectOf(selector, 'All members', selectors)}
              onChange={(event) => setSelector(event.currentTarget.value)}
            />
          )}
          {agent && (
            <NativeSelect
              size="xs"
              label={members.data?.continue ? `Agent, of the first ${agents.length}` : 'Agent'}
              value={agent.instance_uid}
              data={agents.map(({ instance_uid, name }) => ({ value: instance_uid, label: name }))}
              onChange={(event) => setChosen(event.currentTarget.value)}
            />
          )}
        </div>
        <Loaded query={members} rows={10}>
          {() =>
            agent ? (
              <MemberFiles key={agent.instance_uid} agent={agent} />
            ) : (
              <Empty title={selector ? 'No member matches this selector' : 'The group has no members'}>
                The file is made for each agent, from the parts that apply to it and from its labels.
              </Empty>
            )
          }
        </Loaded>
      </div>
    </Dialog>
  )
}

const MemberFiles = ({ agent: { instance_uid, name, config } }: { agent: AgentRow }) => (
  <Loaded query={useQuery(desiredConfigQuery(instance_uid))} rows={10}>
    {(desired) => (
      <>
        {(config.withheld || desired.error) && desired.files.length > 0 && (
          <Note tone="warn" title={`${name} keeps an earlier file than the group is assigned`}>
            {desired.error && <Coded text={sentence(desired.error)} />}
          </Note>
        )}
        <DesiredFiles desired={desired} />
      </>
    )}
  </Loaded>
)
