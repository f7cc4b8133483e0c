/** The browser of a test file. */
import type { Browser } from 'playwright-core'
import { afterAll, afterEach, beforeAll } from 'vitest'
import { launch, newPage } from './chromium'
import { cleanUp } from './node'

let browser: Browser

beforeAll(async () => {
  browser = await launch()
})
afterEach(() => Promise.all(browser.contexts().map((context) => context.close())))
afterAll(() => Promise.all([browser?.close(), cleanUp()]))

/** Opens a tab that is closed after the test. */
export const newTab = (node: Parameters<typeof newPage>[1]) => newPage(browser, node)
