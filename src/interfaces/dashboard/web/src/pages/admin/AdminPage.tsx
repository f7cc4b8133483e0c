import { useQuery } from '@tanstack/react-query'
import { Link, useParams } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import { clusterQuery } from '~/api/cluster'
import { summaryQuery } from '~/api/summary'
import type { Warning } from '~/api/types'
import { isForAdmin, severityTone } from '~/domain/incidents'
import { useIsAtLeast } from '~/session/permission'
import { useTeam } from '~/session/team'
import { Coded } from '~/ui/Coded'
import { Empty } from '~/ui/Empty'
import { LinkButton } from '~/ui/LinkButton'
import { Note } from '~/ui/Note'
import { Page } from '~/ui/Page'
import tabs from '~/ui/Tabs.module.css'
import { ApiTokens } from './ApiTokens'
import { ClusterTab } from './cluster/ClusterTab'
import { EnrollmentRules } from './EnrollmentRules'
import { EnrollmentTokens } from './EnrollmentTokens'
import { Notifications } from './Notifications'
import { Packages } from './Packages'
import { People } from './People'
import { Policies, PolicyLibrary } from './Policies'
import { RoleBindings } from './RoleBindings'
import { Teams } from './Teams'
import { ThisBrowser } from './ThisBrowser'
import classes from './AdminPage.module.css'

interface Subject {
  label: string
  sections: (() => ReactNode)[]
}

/** Returns the subpages that the user may read, by the last part of their address. */
function useSubjects(): Record<string, Subject> {
  const isWhole = !useTeam()
  const isAdmin = useIsAtLeast('admin')
  return {
    ...(isWhole && { teams: { label: 'Teams', sections: [Teams] } }),
    ...(isAdmin && isWhole && { people: { label: 'People', sections: [People] } }),
    ...(isAdmin && {
      'role-bindings': { label: 'Role bindings', sections: [RoleBindings] },
      tokens: { label: 'API tokens', sections: [ApiTokens] },
      enrollment: { label: 'Enrollment', sections: isWhole ? [EnrollmentTokens, EnrollmentRules] : [EnrollmentTokens] },
      notifications: { label: 'Notifications', sections: [Notifications] },
    }),
    policies: { label: 'Policies', sections: [Policies, PolicyLibrary] },
    packages: { label: 'Packages', sections: [Packages] },
    ...(isWhole && { cluster: { label: 'Cluster', sections: [ClusterTab] } }),
  }
}

export function AdminPage() {
  const { subject } = useParams({ strict: false })
  const subjects = useSubjects()
  const sections = subject
    ? Object.hasOwn(subjects, subject) && subjects[subject]!.sections
    : [Warnings, ThisBrowser, About]
  return (
    <Page title="Admin">
      <nav className={tabs.tabs} aria-label="Subjects">
        <Link to="/admin" activeOptions={{ exact: true, includeSearch: false }}>
          General
        </Link>
        {Object.entries(subjects).map(([key, { label }]) => (
          <Link key={key} to="/admin/$subject" params={{ subject: key }}>
            {label}
          </Link>
        ))}
      </nav>
      <div key={subject} className={classes.sections}>
        {sections ? (
          sections.map((Content, index) => <Content key={index} />)
        ) : (
          <Empty title="You have no such page">The tabs above list what your role and your team allow.</Empty>
        )}
      </div>
    </Page>
  )
}

/** The work that waits for an administrator, but is no incident. */
function Warnings() {
  const warnings = useQuery(summaryQuery).data?.warnings.filter(isForAdmin) ?? []
  const actionFor = ({ code }: Warning) =>
    code.startsWith('secrets_') ? (
      <LinkButton to="/configurations" search={{ tab: 'secrets' }}>
        Show secrets
      </LinkButton>
    ) : (
      code === 'notification_failing' && (
        <LinkButton to="/admin/$subject" params={{ subject: 'notifications' }}>
          Show notifications
        </LinkButton>
      )
    )
  if (!warnings.length) return null
  return (
    <div>
      {warnings.map((warning) => (
        <Note
          key={warning.text}
          tone={severityTone(warning)}
          title={<Coded text={warning.text} />}
          actions={actionFor(warning)}
        >
          <Coded text={warning.message ?? ''} />
        </Note>
      ))}
    </div>
  )
}

function About() {
  const { data } = useQuery({ ...clusterQuery, enabled: !useTeam() })
  const version = data?.nodes.find((node) => node.id === data.node_id)?.version
  return (
    <p className="quiet">
      {version && `Ampora ${version} · `}
      <a className={classes.docs} href="/api/docs">
        REST API
      </a>
    </p>
  )
}
