/** The addresses of version 0.3.0, which bookmarks and sent notifications still use. */

/** Returns the start of a local day such as 2027-01-31, or of a later one. Another text gives `undefined`. */
function startOfDay(day = '', daysLater = 0) {
  const time = new Date(`${day}T00:00`)
  time.setDate(time.getDate() + daysLater)
  return /^\d{4}-\d\d-\d\d$/.test(day) ? (time.toJSON() ?? undefined) : undefined
}

/** Returns the place to which a page has moved, if it has. */
export function newAddress(path: string, { text, actor, from, to }: Record<string, string>) {
  const [, page, id] = path.split('/')
  switch (page) {
    case 'activity':
      return { to: '/timeline', search: { text: text ?? actor, since: startOfDay(from), until: startOfDay(to, 1) } }
    case 'change-requests':
      return id ? { to: `/rollouts/requests/${id}` } : { to: '/rollouts', search: { tab: 'requests' } }
    case 'cluster':
      return { to: '/admin/cluster' }
    case 'secrets':
      return { to: '/configurations', search: { tab: 'secrets', text } }
    case 'settings':
      return { to: '/admin' }
  }
}
