import { duration, exactTime } from '~/domain/format'

/** Shows the time until a token expires. */
export function Expiry({ at }: { at: string | null }) {
  if (!at) return 'Never'
  const left = (Date.parse(at) - Date.now()) / 1_000
  return (
    <time dateTime={at} title={exactTime(at)}>
      {left > 0 ? `in ${duration(left)}` : 'Expired'}
    </time>
  )
}
