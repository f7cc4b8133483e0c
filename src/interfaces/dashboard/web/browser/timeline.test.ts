/** Revisions, incidents and the timeline of one group. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until, type Program } from './node'
import { defects } from './pages'

let node: AmporaNode
let agents: Program

beforeAll(async () => {
  node = await AmporaNode.serve()
  agents = await node.simulate('web', 3)
  for (const version of [1, 2, 3]) {
    await node.call('PUT', '/configurations/edge', { files: [{ body: `processors: {batch: {timeout: ${version}s}}` }] })
    const group = {
      selector: '*',
      plan: 'all-at-once',
      silence_after_seconds: 10,
      configuration: { name: 'edge', version },
    }
    await node.call('PUT', `/groups/prod?comment=Attempt+${version}`, group)
    await node.hasAgents(3, `configuration=edge@${version}, config_reason=current`)
  }
})

it('a group lists its revisions, compares any two, and goes back to one', async () => {
  const page = await newTab(node)
  await open(page, '/groups/prod')
  await page.getByRole('row', { name: /^Revision 2 .* Attempt 2/ }).waitFor()
  await press(page, 'Compare revision 3')
  await page.getByRole('row', { name: /removed.*timeout: 2s/ }).waitFor()
  await page.getByLabel('From', { exact: true }).selectOption('1')
  await page.getByRole('row', { name: /removed.*timeout: 1s/ }).waitFor()
  await page.keyboard.press('Escape')

  await press(page, 'Return to revision 1…')
  await page.getByLabel('Comment').fill('The first was best.')
  await press(page, /^Return to revision 1$/)
  await node.hasAgents(3, 'configuration=edge@1, config_state=up_to_date')
  await page.getByRole('link', { name: 'Show the timeline' }).click()
  await sees(page, 'The first was best.')
  await open(page, '/agents')
  await page.getByRole('row', { name: /web-01 .* Revision 1 .*edge@1/ }).waitFor()
})

it('the timeline has clock times, comments and diffs, and is narrowed by kind and by time', async () => {
  const page = await newTab(node)
  await open(page, '/timeline')
  const event = page.getByRole('listitem').filter({ hasText: 'Attempt 2' }).filter({ hasText: 'revision 2' }).first()
  expect(await event.locator('time').innerText()).toMatch(/^\d\d:\d\d:\d\d$/)
  await event.locator('summary').click()
  await event.getByRole('row', { name: /added.*timeout: 2s/ }).waitFor()
  expect(await page.getByText(/signed in/i).count()).toBe(0)
  await press(page, 'Reads and sign-ins')
  await sees(page, /signed in/i)

  const chart = page.getByRole('slider', { name: 'Time' })
  await chart.click({ position: { x: 200, y: 40 } })
  await sees(page, '0 events in these 2')
  expect(await defects(page)).toEqual([])
  await chart.press('Escape')
  await event.waitFor()
  await page.getByLabel('Go to a time').fill('2026-01-05T03:12')
  await sees(page, '03:02 to 03:22')
})

it('a group that loses its agents is an incident, and the link of its notification shows it', async () => {
  const page = await newTab(node)
  await open(page, '/')
  await sees(page, 'No incidents')
  await agents.stop('SIGKILL')
  const { title, since } = await until('the incident', async () => (await node.get('/incidents')).items[0])
  await sees(page, /^1 incident$/)
  await page.getByRole('row', { name: /^(Error|Warning) prod 0 of 3/ }).waitFor()
  await open(page, '/flow?focus=prod')
  await sees(page, `${title}.`)
  await open(page, `/timeline?${new URLSearchParams({ group: 'prod', since })}`)
  await page.getByRole('listitem').filter({ hasText: title }).getByText('ongoing').waitFor()
})

it('the timeline of an agent says that history has lost its events', async () => {
  const [agent] = (await node.get('/agents')).items
  await node.program.stop()
  rmSync(join(node.directory, 'history'), { recursive: true })
  node = await AmporaNode.serve([], node.directory)
  const page = await newTab(node)
  await open(page, `/agents/${agent.instance_uid}?tab=timeline`)
  await sees(page, 'History has gaps')
  await sees(page, /are lost, because the files of a node were unwritable, damaged or missing/)
  expect(await defects(page)).toEqual([])
})
