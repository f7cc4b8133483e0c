import { share } from '~/domain/figures'
import { QUEUE_WARNING } from '~/domain/flow'
import { shortened } from '~/domain/format'
import { Tag } from '~/ui/Tag'
import type { Box } from './layout'
import { NOTE_HEIGHT, type Reading } from './readings'
import classes from './PipelineGraph.module.css'

/** The rates of a component, drawn from the corner of its box. */
export function ReadingView({
  box: { width, height },
  reading: { passed, notes, exporter },
}: {
  box: Box
  reading: Reading
}) {
  const queue = exporter?.queue_share
  const track = width - 96
  return (
    <>
      {passed && (
        <text className={classes.figure} x={width + 7} y={height / 2 - 6}>
          {passed}
        </text>
      )}
      {notes.map(({ tone, text }, index) => {
        const y = height + (index + 1) * NOTE_HEIGHT - 2
        return tone ? (
          <Tag key={text} x={0} y={y} tone={tone}>
            {text}
          </Tag>
        ) : (
          <text key={text} className={classes.note} y={y}>
            {text}
          </text>
        )
      })}
      {exporter && (
        <>
          <text className={classes.note} x={8} y={34}>
            {exporter.destination ? `to ${shortened(exporter.destination, 29)}` : 'names no host'}
          </text>
          <Tag x={8} y={54} tone={exporter.tone}>
            {exporter.text}
          </Tag>
          <text className={classes.note} x={8} y={73}>
            {queue == null ? 'No queue is known' : 'Queue'}
          </text>
        </>
      )}
      {queue != null && (
        <g data-tone={queue >= QUEUE_WARNING ? 'warn' : 'off'}>
          <rect className={classes.track} x={50} y={66} width={track} height={6} rx={3} />
          <rect className={classes.level} x={50} y={66} width={track * queue} height={6} rx={3} />
          <text className={classes.figure} x={width - 8} y={73} textAnchor="end">
            {share(queue)}
          </text>
        </g>
      )}
    </>
  )
}
