import { Menu } from '@mantine/core'
import { IconSelector, IconWorld } from '@tabler/icons-react'
import { useQuery } from '@tanstack/react-query'
import { useLocation } from '@tanstack/react-router'
import { regionsQuery } from '~/api/regions'
import { crossesRegions, IS_ALL, SCOPE } from '~/api/scope'
import { Toned } from '~/ui/Toned'

/** Chooses the clusters to show. It appears once this cluster has a region. */
export function Switcher({ className }: { className?: string }) {
  const { data } = useQuery(regionsQuery)
  // An agent or a rollout belongs to one cluster, so the switch leads to its list.
  const list = useLocation({ select: ({ pathname }) => `/${pathname.split('/')[1]}` })
  const filter = useLocation({ select: ({ search }) => (search as { filter?: string }).filter })
  if (!data || !(data.items.length || SCOPE)) return null
  const page = crossesRegions(list) ? list + (filter ? `?${new URLSearchParams({ filter })}` : '') : '/'
  const current = IS_ALL ? 'All clusters' : (SCOPE ?? data.cluster)
  return (
    <Menu position="bottom-start" width={230}>
      <Menu.Target>
        <button type="button" className={className} aria-label={`Switch cluster: ${current}`}>
          <IconWorld size={15} aria-hidden />
          <span className="clip">{current}</span>
          <IconSelector size={14} aria-hidden />
        </button>
      </Menu.Target>
      <Menu.Dropdown>
        <Menu.Item component="a" href={`/clusters/all${page}`}>
          All clusters
        </Menu.Item>
        <Menu.Divider />
        <Menu.Item component="a" href={page} rightSection={<span className="quiet">this cluster</span>}>
          {data.cluster}
        </Menu.Item>
        {data.items.map(({ name, state }) => (
          <Menu.Item
            key={name}
            component="a"
            href={`/clusters/${name}${page}`}
            rightSection={state !== 'reachable' && <Toned tone="bad">Unreachable</Toned>}
          >
            {name}
          </Menu.Item>
        ))}
      </Menu.Dropdown>
    </Menu>
  )
}
