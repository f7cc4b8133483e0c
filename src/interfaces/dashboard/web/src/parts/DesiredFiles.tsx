import { Button } from '@mantine/core'
import { useState } from 'react'
import type { DesiredConfig } from '~/api/types'
import { count, listed, sentence } from '~/domain/format'
import { parseSource } from '~/domain/parts'
import { Coded } from '~/ui/Coded'
import { CopyButton } from '~/ui/Copy'
import { Empty } from '~/ui/Empty'
import { SourceLink } from './SourceLink'
import classes from './DesiredFiles.module.css'

/** The number of lines rendered at once. */
const STEP = 1_000

/** The files that an agent is offered, with the origin of each line. */
export function DesiredFiles({ desired: { files, sources, error } }: { desired: DesiredConfig }) {
  if (!files.length) {
    return (
      <Empty title={error ? 'The configuration cannot be rendered' : 'The agent is offered nothing'}>
        {error ? <Coded text={sentence(error)} /> : 'It keeps what it runs.'}
      </Empty>
    )
  }
  return (
    <div className={classes.files}>
      <p>{sources.length > 1 && `Merged from ${listed(sources)}. `}Values are filled in, and secrets are hidden.</p>
      {files.map((file) => (
        <FileView key={file.name} file={file} base={sources[0]} />
      ))}
    </div>
  )
}

/** The lines of parts are tinted. A source is named where its lines begin. */
function FileView({ file: { name, body, origins }, base }: { file: DesiredConfig['files'][number]; base?: string }) {
  const [shown, setShown] = useState(STEP)
  const lines = body.split(/\r?\n/)
  const title = name || 'Main file'
  return (
    <div className={classes.file}>
      <div className={classes.title}>
        {title}
        <CopyButton text={body} what="file" />
      </div>
      <div tabIndex={0} role="region" aria-label={`${title}, with the origin of each line`}>
        <table>
          <thead className="unseen">
            <tr>
              <th>Source</th>
              <th>Line in the source</th>
              <th>Text</th>
            </tr>
          </thead>
          <tbody>
            {origins.slice(0, shown).map(({ source, file, line }, index) => {
              const isFirst = origins[index - 1]?.source !== source || origins[index - 1]?.file !== file
              return (
                <tr key={index} data-part={source !== base || undefined}>
                  <td>
                    {isFirst && <SourceLink {...parseSource(source)} />}
                    {isFirst && file !== name && ` ${file}`}
                  </td>
                  <td>{line}</td>
                  <td>{lines[index]}</td>
                </tr>
              )
            })}
          </tbody>
        </table>
      </div>
      {origins.length > shown && (
        <Button variant="subtle" onClick={() => setShown(shown + STEP)}>
          Show more ({count(origins.length - shown)} lines left)
        </Button>
      )}
    </div>
  )
}
