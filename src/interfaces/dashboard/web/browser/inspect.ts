/** Finds defects of a page: accessibility, overflow, script errors, rejected requests and requests to other hosts. */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import type { Page } from 'playwright-core'

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')

export const UNKNOWN_UID = '00000000-0000-7000-8000-000000000000'

interface Violation {
  id: string
  help: string
  nodes: { html: string; any: { message: string }[] }[]
}

/** Starts collecting defects. Call it before the page loads. */
export function watchErrors(page: Page, url: string): string[] {
  const errors: string[] = []
  page.on('pageerror', (error) => errors.push(`script: ${error.message}`))
  page.on('console', (message) => {
    // Error responses are checked below.
    if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) errors.push(message.text())
  })
  page.on('request', (request) => {
    const { origin, protocol } = new URL(request.url())
    if (protocol.startsWith('http') && origin !== new URL(url).origin) errors.push(`request to ${request.url()}`)
  })
  page.on('response', (response) => {
    const isExpected = response.status() === 401 || response.url().endsWith(UNKNOWN_UID)
    if (response.status() >= 400 && response.status() !== 503 && !isExpected)
      errors.push(`${response.status()} for ${response.url()}`)
  })
  return errors
}

export async function inspect(page: Page, rules?: string[]): Promise<string[]> {
  // The content security policy does not apply to the debugger.
  if (await page.evaluate(() => !('axe' in globalThis))) await page.evaluate(AXE)
  const violations = await page.evaluate(async (runOnly) => {
    const { axe } = globalThis as unknown as { axe: { run: (options: object) => Promise<{ violations: Violation[] }> } }
    return (await axe.run({ runOnly, resultTypes: ['violations'] })).violations
  }, rules)
  const found = violations.map(
    ({ id, help, nodes }) =>
      `${id}, ${help}: ${nodes.length} × ${nodes[0]?.html.slice(0, 160)} ${nodes[0]?.any[0]?.message ?? ''}`,
  )
  return [...found, ...(await overflows(page))]
}

/** Finds a page or a dialog that scrolls sideways. */
export const overflows = (page: Page) =>
  page.evaluate(() =>
    [document.documentElement, ...document.querySelectorAll('[role=dialog]')]
      .filter(({ scrollWidth, clientWidth }) => scrollWidth > clientWidth)
      .map(({ role, scrollWidth, clientWidth }) => `${role ?? 'page'}: ${scrollWidth} px in ${clientWidth} px`),
  )
