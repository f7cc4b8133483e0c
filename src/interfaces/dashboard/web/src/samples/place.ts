/** The part of a sample that is shown. It holds no text of a record, so it can stand in the URL. */
export interface Place {
  /** The ID of a processor or an exporter, or `ENTRANCE`. Without it, the node chooses. */
  step?: string
  /** The pipeline of that processor. */
  pipeline?: string
  /** The kind of filter. */
  show?: string
}

/** Stands for the receivers, whose IDs an exporter may have too. No ID begins with a dash. */
export const ENTRANCE = '-in'
