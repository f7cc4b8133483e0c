/** The browser of a test file. */
import type { Browser } from 'playwright-core'
import { afterAll, beforeAll, onTestFinished } from 'vitest'
import { launch, newPage } from './chromium'
import { cleanUp } from './node'

let browser: Browser

beforeAll(async () => {
  browser = await launch()
})
afterAll(() => Promise.all([browser?.close(), cleanUp()]))

/** Opens a tab for all tests of a file. They share its caches, which saves time. */
export const sharedTab = (node: { url: string; token?: string }) => newPage(browser, node)

/** Opens a tab that is closed after the test. */
export const newTab: typeof sharedTab = async (node) => {
  const page = await sharedTab(node)
  onTestFinished(() => page.context().close())
  return page
}
