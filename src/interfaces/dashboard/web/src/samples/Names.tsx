import { splitMasks } from '~/domain/samples'
import classes from './Records.module.css'

/** A text from a record, with a chip for each masked value. */
export const Masked = ({ text }: { text: string }) =>
  splitMasks(text).map((piece, index) =>
    index % 2 ? (
      <span key={index} className={classes.masked}>
        <span className="unseen">masked </span>
        {piece}
      </span>
    ) : (
      piece
    ),
  )

/** The name of a field. Most fields are attributes, so their prefix is faint. */
export function FieldName({ name }: { name: string }) {
  const prefix = /^(attributes|resource)\./.exec(name)?.[0] ?? ''
  return (
    <code>
      <span className="quiet">{prefix}</span>
      <wbr />
      <Masked text={name.slice(prefix.length)} />
    </code>
  )
}
