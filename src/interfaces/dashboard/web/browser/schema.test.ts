/** Checks that `src/api/schema.ts` matches `openapi.json` of the binary. `npm run types` updates it. */
import openapiTS, { astToString } from 'openapi-typescript'
import { afterAll, expect, it } from 'vitest'
import { AmporaNode, cleanUp } from './node'

afterAll(cleanUp)

/** Drops headers and repeated error responses, and turns patterns such as `^(a|b)$` into enums. */
function simplify(key: string, value: { pattern?: string; type?: string | string[] } | null) {
  if (key === 'headers' || /^(4\d\d|50[^3])$/.test(key)) return undefined
  const words = /^\^\(([a-z_|-]+)\)\$$/.exec(value?.pattern ?? '')?.[1]?.split('|')
  return words ? { ...value, enum: value?.type?.includes('null') ? [...words, null] : words } : value
}

it('the generated types are current; `make fix` updates them', async () => {
  const node = await AmporaNode.serve()
  const document = JSON.parse(JSON.stringify(await node.get('/openapi.json'), simplify))
  const types = astToString(await openapiTS(document, { defaultNonNullable: false }), {
    formatOptions: { removeComments: true },
  })
  await expect(`/** Generated from openapi.json by \`make fix\`. */\n${types}`).toMatchFileSnapshot(
    '../src/api/schema.ts',
  )
})
