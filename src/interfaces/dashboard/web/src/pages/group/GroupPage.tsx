import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link, Navigate } from '@tanstack/react-router'
import { useIsMissing } from '~/api/missing'
import { groupQuery } from '~/api/groups'
import { IS_ALL, SCOPE } from '~/api/scope'
import type { Group } from '~/api/types'
import { APPROVALS } from '~/domain/approval'
import { teamText } from '~/domain/group'
import { OwnedBy } from '~/fleet/OwnedBy'
import columns from '~/ui/Columns.module.css'
import { Empty } from '~/ui/Empty'
import { LinkButton } from '~/ui/LinkButton'
import { Loaded } from '~/ui/Loaded'
import { Page } from '~/ui/Page'
import { Tabs } from '~/ui/Tabs'
import { Clock } from '~/ui/Time'
import { Banners } from './Banners'
import { Collector } from './Collector'
import { Flow } from './Flow'
import { GroupActions } from './GroupActions'
import { Members } from './Members'
import { Parts } from './Parts'
import { Plan } from './Plan'
import { Revisions } from './Revisions'
import { SampleActions, SampleLead } from './samples/Header'
import { SamplesTab } from './samples/SamplesTab'
import { Variables } from './Variables'
import classes from './GroupPage.module.css'

const route = getRouteApi('/groups/$name')

const ABOVE = <Link to="/groups">Groups</Link>

export function GroupPage() {
  const { name } = route.useParams()
  const group = useQuery({ ...groupQuery(name), enabled: !IS_ALL })
  // Several clusters may have a group of this name.
  const isMissing = useIsMissing(group)
  if (IS_ALL) return <Navigate to="/groups" search={{ text: name }} replace />
  if (isMissing) {
    return (
      <Page title="Group not found" above={ABOVE}>
        <Empty title={`No group is called “${name}”`} action={<LinkButton to="/groups">All groups</LinkButton>}>
          It may have been deleted or renamed.
        </Empty>
      </Page>
    )
  }
  return (
    <Loaded query={group} rows={10}>
      {(found) => <GroupDetails key={name} group={found} />}
    </Loaded>
  )
}

const TABS = [
  { key: 'overview', label: 'Overview' },
  { key: 'samples', label: 'Samples' },
]

function GroupDetails({ group }: { group: Group }) {
  // Samples do not leave their cluster.
  const showsSamples = route.useSearch().tab === 'samples' && !SCOPE
  const [Lead, Actions, Content] = showsSamples
    ? [SampleLead, SampleActions, SamplesTab]
    : [GroupLead, GroupActions, Overview]
  return (
    <Page
      title={`${group.name}${SCOPE ? ` in ${SCOPE}` : ''}`}
      above={ABOVE}
      lead={<Lead group={group} />}
      actions={<Actions group={group} />}
    >
      {!SCOPE && <Tabs tabs={TABS} label="Group" />}
      <Content group={group} />
    </Page>
  )
}

const GroupLead = ({ group }: { group: Group }) => (
  <div className={classes.lead}>
    {group.selector === '*' ? <span>Every agent that no other group matches</span> : <code>{group.selector}</code>}
    <span>priority {group.priority}</span>
    {teamText(group) && <span>{teamText(group)}</span>}
    {group.approval !== 'none' && <span>{APPROVALS[group.approval]?.label.toLowerCase()}</span>}
    <span>
      changed <Clock at={group.updated_at} /> by {group.updated_by}
    </span>
    <OwnedBy source={group.source} />
  </div>
)

const Overview = ({ group }: { group: Group }) => (
  <>
    <Banners group={group} />
    <Members group={group} />
    <div className={columns.columns}>
      <div>
        <Revisions group={group} />
        <Parts group={group} />
        <Flow group={group} />
      </div>
      <div>
        <Collector group={group} />
        <Variables group={group} />
        <Plan group={group} />
      </div>
    </div>
  </>
)
