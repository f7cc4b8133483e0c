import { expect, it } from 'vitest'
import { readPatches } from './patches'

it('numbers the lines of a hunk, and marks a path whose start is not shown', () => {
  const { patches } = readPatches('--- a@1\n+++ a@2\n@@ -8,2 +8,2 @@\n   batch:\n-    timeout: 1s\n+    timeout: 5s\n')
  expect(patches).toEqual([
    {
      names: ['a@1', 'a@2'],
      hunks: [
        {
          path: '… › batch › timeout',
          omitted: 7,
          lines: [
            { kind: 'same', text: '  batch:', before: 8, after: 8 },
            { kind: 'removed', text: '    timeout: 1s', before: 9 },
            { kind: 'added', text: '    timeout: 5s', after: 9 },
          ],
        },
      ],
    },
  ])
})

it('takes no changed line for the header of a file, and keeps every other line', () => {
  const { patches, remarks } = readPatches(
    '--- a\n+++ b\n@@ -1 +1 @@\n--- x\n\\ No newline at end of file\n+++ y\nlogo is not text\n--- c\n+++ d\n',
  )
  expect(patches.map(({ names }) => names.join())).toEqual(['a,b', 'c,d'])
  expect(patches[0]!.hunks[0]!.lines.map(({ text }) => text)).toEqual(['-- x', '++ y'])
  expect(remarks).toEqual(['logo is not text'])
})
