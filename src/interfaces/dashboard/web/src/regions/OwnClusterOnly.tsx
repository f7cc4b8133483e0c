import { Button } from '@mantine/core'
import { IS_ALL, SCOPE } from '~/api/scope'
import { Empty } from '~/ui/Empty'
import { Page } from '~/ui/Page'

/** Replaces a page whose data does not leave its cluster. */
export const OwnClusterOnly = () => (
  <Page title="Not shared between clusters">
    <Empty
      title={`Open the dashboard of ${IS_ALL ? 'the cluster' : SCOPE} for this page`}
      action={<Button onClick={() => history.back()}>Go back</Button>}
    >
      Clusters share their flow, agents, groups and rollouts. Configurations, nodes, tokens and the timeline stay where
      they are.
    </Empty>
  </Page>
)
