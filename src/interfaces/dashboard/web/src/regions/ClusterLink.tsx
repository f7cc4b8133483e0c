import { useQuery } from '@tanstack/react-query'
import { Link, useRouter, type LinkProps } from '@tanstack/react-router'
import type { CSSProperties, ReactNode } from 'react'
import { regionsQuery } from '~/api/regions'
import { baseOf, IS_ALL } from '~/api/scope'

interface Props extends Pick<LinkProps, 'to' | 'params' | 'search'> {
  /** The cluster of the item that the link leads to. */
  region: string | undefined
  className?: string
  style?: CSSProperties
  children: ReactNode
}

/** A link to an item. From *All clusters*, it leads into the item's cluster, because names and ids repeat. */
export const ClusterLink = ({ region, ...link }: Props) =>
  IS_ALL ? <IntoCluster region={region} {...link} /> : <Link {...(link as LinkProps)} />

function IntoCluster({ region, className, style, children, ...link }: Props) {
  const own = useQuery(regionsQuery).data?.cluster
  const { pathname, searchStr } = useRouter().buildLocation(link as never)
  return (
    <a className={className} style={style} href={`${baseOf(region, own)}${pathname}${searchStr}`}>
      {children}
    </a>
  )
}
