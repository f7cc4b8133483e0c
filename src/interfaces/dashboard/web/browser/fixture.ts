/** The browser of a test file. A test or a hook that fails leaves its evidence. */
import type { Browser } from 'playwright-core'
import { afterAll, afterEach, beforeAll, onTestFinished } from 'vitest'
import { launch, newPage } from './chromium'
import { keepEvidence, record } from './evidence'
import { cleanUp } from './node'

let browser: Browser

beforeAll(async () => {
  browser = await launch()
})
afterEach(async ({ task }) => {
  if (task.result?.state === 'fail') await keepEvidence(`${task.file.name} ${task.name}`, browser)
})
afterAll(() => Promise.all([browser?.close(), cleanUp()]))
// These hooks run last to first. A file has errors of its own only if one of its hooks failed.
afterAll(async ({}, file) => {
  if (file.result?.errors) await keepEvidence(file.name, browser)
})

/** Opens a tab for all tests of a file. They share its caches, which saves time. */
export async function sharedTab(node: { url: string; token?: string }) {
  const page = await newPage(browser, node)
  record(page.context())
  return page
}

/** Opens a tab that is closed after the test. */
export const newTab: typeof sharedTab = async (node) => {
  const page = await sharedTab(node)
  onTestFinished(() => page.context().close())
  return page
}
