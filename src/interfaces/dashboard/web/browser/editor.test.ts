/** The editor's help with the names and settings of components. */
import { expect, it } from 'vitest'
import { open, sees, write } from './chromium'
import { newTab } from './fixture'
import { AmporaNode } from './node'

it('a misspelt setting is reported, and names are completed', async () => {
  const node = await AmporaNode.serve()
  await node.call('PUT', '/configurations/edge', { files: [{ body: 'processors: {batch: {timout: 5s}}' }] })
  const page = await newTab(node)
  const table = page.waitForResponse('**/collector-settings')
  await open(page, '/configurations/edge/edit')
  await (await table).finished()
  await sees(page, 'did you mean "timeout"?')
  await write(page, 'processors:\n  batch:\n    ')
  await page.keyboard.type('time')
  await page.getByRole('option', { name: /^timeout/ }).click()
  expect(await page.locator('.cm-line').last().textContent()).toBe('    timeout: ')

  await write(page, 'receivers: {otlp: {}}\nservice:')
  await page.keyboard.type('\npipelines:\nlogs:\nreceivers:\n- o')
  await page.getByRole('option', { name: 'otlp' }).click()
  expect(await page.locator('.cm-line').last().textContent()).toBe('        - otlp')
})
