/** `ampora demo`, and every page in both colour schemes at the smallest supported size. */
import { existsSync } from 'node:fs'
import type { Page } from 'playwright-core'
import { beforeAll, expect, it } from 'vitest'
import { open } from './chromium'
import { newTab } from './fixture'
import { inspect, watchErrors } from './inspect'
import { AmporaNode } from './node'
import { setScheme, show, VIEWS } from './pages'

let node: AmporaNode
beforeAll(async () => {
  node = await AmporaNode.demo()
})

async function defects(page: Page) {
  await setScheme(page, 'light')
  const light = await inspect(page)
  await setScheme(page, 'dark')
  // Only the colours differ.
  return [...light, ...(await inspect(page, ['color-contrast', 'link-in-text-block']))]
}

it.each(Object.entries(VIEWS))('%s is accessible, fits, and makes only valid requests to its node', async (_, view) => {
  const page = await newTab(node)
  const errors = watchErrors(page, node.url)
  await show(page, node, view)
  expect([...(await defects(page)), ...errors]).toEqual([])
})

it('the sign-in form is accessible', async () => {
  const page = await newTab({ url: node.url })
  await open(page, '/')
  expect(await defects(page)).toEqual([])
})

it('the overview needs less than 250 kB of scripts', async () => {
  const page = await newTab(node)
  let bytes = 0
  page.on('response', (response) => {
    if (response.url().endsWith('.js')) bytes += Number(response.headers()['content-length'])
  })
  await open(page, '/')
  expect(bytes).toBeGreaterThan(0)
  expect(bytes).toBeLessThan(250_000)
})

it('Ctrl-C stops the demo and removes its data', async () => {
  await node.program.stop()
  expect(node.program.child.exitCode).toBe(0)
  expect(existsSync(node.directory)).toBe(false)
})
