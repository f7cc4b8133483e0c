import { IconDownload } from '@tabler/icons-react'
import { useMutation } from '@tanstack/react-query'
import { toCsv, type Cell } from '~/domain/csv'
import { count } from '~/domain/format'
import { ActionButton } from '~/ui/ActionButton'
import { Dialog } from '~/ui/Dialog'
import { download } from '~/ui/download'
import { Failure } from '~/ui/Failure'

const ROWS_MAX = 200_000
const PAGE = 1_000

interface Props<T> {
  /** The start of the file's name. */
  name: string
  isEmpty: boolean
  list: (page: { limit: number; continue?: string }) => Promise<{ items: T[]; continue: string | null }>
  record: (item: T) => Record<string, Cell>
}

async function save<T>({ name, list, record }: Props<T>) {
  const records = []
  let after: string | undefined
  do {
    if (records.length >= ROWS_MAX) throw new Error(`A file has at most ${count(ROWS_MAX)} rows. Narrow the filter.`)
    const page = await list({ limit: PAGE, continue: after })
    records.push(...page.items.map(record))
    after = page.continue ?? undefined
  } while (after)
  // Excel reads UTF-8 only after a byte order mark.
  download(`${name}-${new Date().toISOString().slice(0, 10)}.csv`, ['\ufeff', toCsv(records)], 'text/csv')
}

/** Saves all pages of a list as a CSV file. */
export function CsvButton<T>(props: Props<T>) {
  const { mutate, reset, error, isPending } = useMutation({ mutationFn: () => save(props) })
  return (
    <>
      <ActionButton
        leftSection={<IconDownload size={15} />}
        why={props.isEmpty ? 'The list is empty.' : undefined}
        loading={isPending}
        onClick={() => mutate()}
      >
        Export CSV
      </ActionButton>
      {error && (
        <Dialog onClose={reset} title="Export CSV" size={460}>
          <Failure title="No file was saved" error={error} />
        </Dialog>
      )}
    </>
  )
}
