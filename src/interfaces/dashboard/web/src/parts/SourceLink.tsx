import { Link } from '@tanstack/react-router'

/** A version of a configuration, as a link to its page. */
export const SourceLink = ({ name, version, className }: { name: string; version?: number; className?: string }) => (
  <Link className={className} to="/configurations/$name" params={{ name }} search={{ version: version?.toString() }}>
    {name}@{version}
  </Link>
)
