/** Groups and configurations that a source owns, and edits of them by hand. */
import { beforeAll, expect, it } from 'vitest'
import { button, open, press, sees, write } from './chromium'
import { newTab } from './fixture'
import { AmporaNode } from './node'
import { defects } from './pages'

const edge = { files: [{ body: 'receivers: {otlp: {}}' }] }
const prod = { selector: 'env=prod', configuration: { name: 'edge' } }

let node: AmporaNode
const apply = (groups: object) =>
  node.call('POST', `/apply?commit=${'3f2a9c1d'.repeat(5)}`, {
    source: 'fleet',
    configurations: { edge, spare: edge },
    groups,
    allow_errors: true,
  })

beforeAll(async () => {
  node = await AmporaNode.serve()
  await node.simulate('web', 1, '--label=env=prod')
  await apply({ prod })
})

it('a new version of an owned configuration needs a comment, and is drift', async () => {
  const page = await newTab(node)
  await open(page, '/configurations/spare')
  await sees(page, /From source fleet at 3f2a9c1\sIn sync/)
  expect(await button(page, 'Delete…').getAttribute('aria-disabled')).toBe('true')
  await page.getByRole('link', { name: 'Edit' }).click()
  await write(page, 'receivers: {zipkin: {}}')
  await sees(page, 'Write a comment first.')
  await sees(page, 'The source fleet owns this configuration')
  await page.getByLabel('What changed?').fill('Try Zipkin')
  await press(page, 'Save version 2')
  await sees(page, 'Drifted: changed by hand')
  await open(page, '/')
  await page.getByRole('list', { name: 'Incidents' }).getByRole('link', { name: 'Show configurations' }).waitFor()
})

it('an edit of an owned group needs a comment, also if the source came after the dry run', async () => {
  const page = await newTab(node)
  await open(page, '/groups/prod')
  await sees(page, /From source fleet at 3f2a9c1\sIn sync/)
  await press(page, 'Edit…')
  await page.getByLabel('Priority').fill('5')
  await sees(page, 'This change needs a comment')
  await sees(page, 'The source fleet owns the group prod')
  expect(await button(page, 'Save').getAttribute('aria-disabled')).toBe('true')
  expect(await defects(page)).toEqual([])
  await page.getByLabel('Comment').fill('During the outage')
  await press(page, 'Save')
  await sees(page, 'Drifted: changed by hand')
  expect(await defects(page)).toEqual([])

  await apply({})
  await open(page, '/groups/prod')
  await sees(page, 'Unlisted')
  await press(page, 'Delete…')
  await page.getByRole('list', { name: 'Effect' }).waitFor()
  await apply({ prod })
  await press(page, 'Delete group')
  await sees(page, 'This change needs a comment')
  await page.getByLabel('Comment').fill('No longer needed')
  await press(page, 'Delete group')
  await page.waitForURL('/groups')
})

it('a source whose last attempt has failed is not in sync', async () => {
  await node.call('POST', '/sources/fleet/attempts', { error: 'there is no configuration egde' })
  const page = await newTab(node)
  await open(page, '/configurations/edge')
  await sees(page, 'Out of sync: the last attempt failed')
  await sees(page, /Last attempt .*: there is no configuration egde/)
})
