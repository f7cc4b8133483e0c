/** Notifications on the settings page, with a local receiver. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode } from './node'
import { defects } from './pages'

it('a notification is created, tested, changed without its URL, and deleted', async () => {
  const statuses = [503, 200]
  const receiver = createServer((_, response) => response.writeHead(statuses.shift() ?? 500).end())
  await once(receiver.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void receiver.close())
  const node = await AmporaNode.serve(['notifications.allowed_networks=127.0.0.1'])
  const page = await newTab(node)
  await open(page, '/admin/notifications')
  await press(page, 'New notification')
  await page.getByRole('dialog').getByLabel('Name').fill('chat')
  await page.getByText('JSON').click()
  await page.getByLabel('URL').fill(`http://127.0.0.1:${(receiver.address() as AddressInfo).port}/hunter2`)
  expect(await defects(page)).toEqual([])
  await press(page, 'Save notification')
  await sees(page, /^whsec_/)
  await press(page, 'Close', 'Test chat')
  await sees(page, 'the receiver answered 503')

  await press(page, 'Edit chat')
  await page.getByLabel('node.up').uncheck()
  await press(page, 'Save notification')
  await sees(page, /rollout\.\*, .*node\.down/)
  await press(page, 'Test chat')
  await sees(page, 'The receiver of chat accepted the test message')
  expect(await page.content()).not.toContain('hunter2')
  expect(await defects(page)).toEqual([])

  await press(page, 'Delete chat', 'Delete notification')
  await sees(page, 'A notification posts messages')
})
