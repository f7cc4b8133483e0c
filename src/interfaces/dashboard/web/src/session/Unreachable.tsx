import { Button } from '@mantine/core'
import { Empty } from '~/ui/Empty'
import { Page } from '~/ui/Page'

/** Shown if the node does not respond before any data has loaded. */
export const Unreachable = ({ problem, onRetry }: { problem: string; onRetry: () => void }) => (
  <main>
    <Page title="No connection">
      <Empty title="Ampora cannot be reached" action={<Button onClick={onRetry}>Try again</Button>}>
        {problem} Agents are not affected: they keep running what they have.
      </Empty>
    </Page>
  </main>
)
