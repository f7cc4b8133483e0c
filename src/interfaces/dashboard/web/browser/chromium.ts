/** Starts Chromium and opens pages. */
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import { HANG_MS } from './node'

const NAMES = ['chromium-headless-shell', 'chromium', 'google-chrome']

export function launch(): Promise<Browser> {
  const folders = (process.env.PATH ?? '').split(delimiter)
  const executablePath = NAMES.flatMap((name) => folders.map((folder) => join(folder, name))).find(existsSync)
  if (!executablePath) throw new Error(`none of ${NAMES.join(', ')} is on the PATH`)
  return chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic'] })
}

/** Opens a tab with cookies of its own, signed in if there is a token. */
export async function newPage(
  browser: Browser,
  { url, token }: { url: string; token?: string },
  options: BrowserContextOptions = {},
): Promise<Page> {
  const context = await browser.newContext({
    baseURL: url,
    viewport: { width: 1280, height: 720 },
    reducedMotion: 'reduce',
    ...options,
  })
  context.setDefaultTimeout(HANG_MS)
  if (token) await context.request.post('/api/v1/session', { data: { token }, failOnStatusCode: true })
  return context.newPage()
}

/** Waits until a page has loaded its data. */
export const settle = (page: Page) =>
  page.locator('body:has(h1):not(:has([aria-busy=true]))').waitFor({ state: 'attached' })

export async function open(page: Page, path: string) {
  await page.goto(path)
  await settle(page)
}

export const button = (page: Page, name: string | RegExp) => page.getByRole('button', { name }).first()

/** Unfolds the options of a change. */
export const showOptions = (page: Page) => page.getByRole('button', { name: 'Options', expanded: false }).click()

export async function press(page: Page, ...names: (string | RegExp)[]) {
  for (const name of names) await button(page, name).click()
}

/**
 * Replaces the text of the editor, with the keys that a person uses. `fill` selects the old text behind the editor's
 * back, and the editor drops that selection if findings arrive just then: findings/playwright-fill-keeps-codemirror-text.sh.
 */
export async function write(page: Page, text: string) {
  await page.getByRole('textbox', { name: 'Collector configuration' }).press('ControlOrMeta+a')
  await page.keyboard.insertText(text)
}

/** Waits for a text. The error contains the text of the page. */
export const sees = (page: Page, text: string | RegExp) =>
  page
    .getByText(text)
    .filter({ visible: true })
    .first()
    .waitFor()
    .catch(async (cause) => {
      throw new Error(
        `${text} is not on the page:\n${(await page.innerText('body')).replaceAll(/\s+/g, ' ').slice(0, 3_000)}`,
        { cause },
      )
    })
