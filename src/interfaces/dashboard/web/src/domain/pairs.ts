/** One `key=value` a line. */
export const printPairs = (labels: Record<string, string>) =>
  Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join('\n')

export const parsePairs = (text: string): Record<string, string> =>
  Object.fromEntries(
    text
      .split('\n')
      .filter((line) => line.trim())
      .map((line) => line.split(/=(.*)/s).map((part) => part.trim()))
      .map(([key = '', value = '']) => [key, value]),
  )
