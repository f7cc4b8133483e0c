import { queryOptions } from '@tanstack/react-query'
import { api, unwrap, unwrapWrite } from './client'
import { POLLED } from './refresh'
import type { NotificationSettings } from './types'

const one = (name: string) => ({ params: { path: { name } } })

export const notificationsQuery = queryOptions({
  queryKey: ['notifications'],
  queryFn: () => unwrap(api.GET('/api/v1/notifications', { params: { query: { limit: 1000 } } })),
  ...POLLED,
})

export const putNotification = (name: string, body: NotificationSettings) =>
  unwrapWrite(api.PUT('/api/v1/notifications/{name}', { ...one(name), body }))
export const deleteNotification = (name: string) => unwrapWrite(api.DELETE('/api/v1/notifications/{name}', one(name)))

/** Sends a test message. Fails unless the receiver accepts it. */
export async function testNotification(name: string) {
  const { error } = await unwrap(api.POST('/api/v1/notifications/{name}/test', one(name)))
  if (error) throw new Error(error)
}
