import classes from './Swatch.module.css'

export type Outcome = 'sent' | 'unconfirmed' | 'filtered' | 'undelivered' | 'failed' | 'refused'

/** The pattern of an outcome, for a legend. */
export const Swatch = ({ of }: { of: Outcome }) => <i className={classes.swatch} data-outcome={of} />
