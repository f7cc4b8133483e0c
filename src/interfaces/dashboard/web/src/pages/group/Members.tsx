import { Link } from '@tanstack/react-router'
import type { Group } from '~/api/types'
import { CONFIG_STATES, STATES } from '~/domain/agent-state'
import { agents, count } from '~/domain/format'
import { takenText } from '~/domain/group'
import { commonVersions } from '~/domain/software'
import { is, printFilter } from '~/filter/terms'
import { Breakdown } from '~/fleet/Breakdown'
import { useMemberCounts } from '~/fleet/present'
import { Upgrade } from '~/fleet/Upgrade'
import { Loaded } from '~/ui/Loaded'
import classes from './GroupPage.module.css'

const VERSIONS_SHOWN = 2

/** Names the most common versions of the agents' software. */
function softwareText(counts?: Record<string, number>) {
  const { common, others } = commonVersions(counts, VERSIONS_SHOWN)
  const named = common.map((it, index) => `${count(it.agents)} on ${index ? '' : 'collector '}${it.version}`)
  return [...named, ...(others ? [`${count(others)} on others`] : [])].join(', ')
}

/** The members by health and configuration, and the groups that take agents which the selector matches. */
export function Members({ group }: { group: Group }) {
  const { name } = group
  const counts = useMemberCounts(name)
  const within = [is('group', name)]
  // The members of a group with a blocked revision run the one before it.
  const collector = (group.blocked ? group.settled : group.configuration)?.collector
  const taken = takenText(group)
  return (
    <Loaded query={counts} rows={1}>
      {({ total, by }) => (
        <>
          <Breakdown
            title="Health"
            filterKey="state"
            views={STATES}
            counts={by.state ?? {}}
            within={within}
            aside={
              total ? (
                <>
                  <span>{softwareText(by.agent_version)}</span>
                  <Link className="link" to="/agents" search={{ filter: printFilter(within) }}>
                    Show {agents(total)}
                  </Link>
                </>
              ) : (
                'No agent belongs to this group.'
              )
            }
          />
          {total > 0 && (
            <Breakdown
              title="Configuration"
              filterKey="config_state"
              views={CONFIG_STATES}
              counts={by.config_state ?? {}}
              within={within}
            />
          )}
          {total > 0 && collector && <Upgrade group={name} collector={collector} />}
          {taken && <p className={classes.remark}>{taken}</p>}
        </>
      )}
    </Loaded>
  )
}
