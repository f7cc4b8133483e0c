/** Responses that arrive at the worst moment. Each test holds one back, so that the order is certain. */
import type { Locator, Page } from 'playwright-core'
import { beforeAll, expect, it } from 'vitest'
import { button, open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until } from './node'

let node: AmporaNode
beforeAll(async () => {
  node = await AmporaNode.serve()
})

/** Opens a tab without events, polling and timeouts. Each of them could hide a fault by repeating a request. */
async function quietTab() {
  const page = await newTab(node)
  await page.addInitScript(() => {
    class SharedWorker {
      port = { postMessage() {} }
    }
    Object.assign(globalThis, { SharedWorker, setInterval() {} })
    AbortSignal.timeout = () => new AbortController().signal
  })
  return page
}

/** Lets the node answer these requests at once, but keeps its responses from the page until `release`. */
async function holdBack(page: Page, url: RegExp) {
  let release = () => {}
  const released = new Promise<void>((resolve) => (release = resolve))
  let isAnswered = false
  await page.route(url, async (route) => {
    const response = await route.fetch({ headers: { ...route.request().headers(), origin: node.url } })
    isAnswered = true
    await released
    await route.fulfill({ response })
  })
  return { answered: () => until(`a response to ${url}`, () => isAnswered), release }
}

/** Clicks, and runs `meanwhile` while the mouse is pressed. Returns how far the control has moved down, in pixels. */
async function clickSlowly(control: Locator, meanwhile: () => Promise<unknown>) {
  const { mouse } = control.page()
  await control.hover({ position: { x: 10, y: 3 } })
  const before = (await control.boundingBox())!
  await mouse.down()
  await meanwhile()
  const after = (await control.boundingBox())!
  await mouse.up()
  return after.y - before.y
}

it('a new configuration is saved if its findings arrive during the click', async () => {
  const page = await quietTab()
  const check = await holdBack(page, /\/configurations\/check/)
  await open(page, '/configurations/edge/edit')
  const moved = await clickSlowly(button(page, 'Save version 1'), () => {
    check.release()
    return sees(page, 'listens on all addresses')
  })
  await button(page, 'Roll out version 1').waitFor()
  // A pressed button sinks by one pixel.
  expect(moved).toBeLessThanOrEqual(1)
})

it('a dialog takes a click although a preview moves its button, but not if the mouse leaves', async () => {
  await node.simulate('web', 1)
  const page = await quietTab()
  // The buttons of a dialog that fills the window do not move.
  await page.setViewportSize({ width: 1280, height: 1200 })
  const preview = await holdBack(page, /dry_run=true/)
  await open(page, '/groups')
  await press(page, 'New group')
  await page.getByLabel('Name').fill('moved')
  await page.getByLabel('Selector').fill('*')
  await clickSlowly(button(page, 'Cancel'), () => page.mouse.move(640, 600))
  const moved = await clickSlowly(button(page, 'Create group'), () => {
    preview.release()
    return sees(page, 'moved takes 1 agent')
  })
  expect(moved).toBeGreaterThan(3)
  await page.waitForURL('/groups/moved')
})

it('a list shows a new item although its first response is older than the item', async () => {
  const page = await quietTab()
  const list = await holdBack(page, /\/api\/v1\/tokens\?/)
  await page.goto('/admin/tokens')
  await list.answered()
  await press(page, 'New token')
  await page.getByLabel('Name').fill('late')
  const created = page.waitForResponse('/api/v1/tokens')
  await press(page, 'Create token')
  await (await created).finished()
  list.release()
  await sees(page, /^amp_/)
  await press(page, 'Close')
  await button(page, 'Revoke late').waitFor()
})

it('the editor starts anew for the name of a configuration that was just deleted', async () => {
  await node.call('PUT', '/configurations/again', { files: [{ body: 'receivers: {otlp: {}}' }] })
  const page = await quietTab()
  await open(page, '/configurations/again')
  await press(page, 'Delete…', 'Delete configuration', 'New configuration')
  await page.getByLabel('Name', { exact: true }).fill('again')
  await press(page, 'Write YAML instead')
  await sees(page, 'New configuration again')
})

it('the page of a missing group stays while it asks again', async () => {
  const page = await newTab(node)
  await open(page, '/groups/missing')
  await sees(page, 'Group not found')
  const again = await holdBack(page, /\/api\/v1\/groups\/missing/)
  await node.call('PUT', '/groups/another', { selector: 'env=another' })
  await again.answered()
  expect(await page.getByRole('heading', { level: 1 }).allTextContents()).toEqual(['Group not found'])
  again.release()
})
