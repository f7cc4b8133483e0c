import { Dialog } from '~/ui/Dialog'
import classes from './KeysDialog.module.css'

const KEYS: [string[], string][] = [
  [['Ctrl K', '/'], 'Search agents, configurations, groups and actions'],
  [['?'], 'Show these keys'],
  [['j', '↓'], 'Next agent in the list'],
  [['k', '↑'], 'Previous agent in the list'],
  [['x'], 'Select the agent; with Shift and a click a whole range'],
  [['Backspace'], 'In an empty filter field: remove the last condition'],
  [['←', '↑', '↓', '→'], 'Move through the flow diagram, or along a chart'],
  [['Enter'], 'In a chart: open the timeline at the cursor'],
  [['Esc', 'Tab'], 'Leave the editor; Tab alone indents'],
]

export default function KeysDialog({ onClose }: { onClose: () => void }) {
  return (
    <Dialog onClose={onClose} title="Keys" size={480}>
      <dl className={classes.keys}>
        {KEYS.map(([keys, effect]) => (
          <div key={effect}>
            <dt>
              {keys.map((key) => (
                <kbd key={key}>{key}</kbd>
              ))}
            </dt>
            <dd>{effect}</dd>
          </div>
        ))}
      </dl>
    </Dialog>
  )
}
