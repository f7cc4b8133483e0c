import { sentence } from '~/domain/format'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'

/** The node's reason, with the command that replays this sample elsewhere. */
export const NoReplay = ({ reason, id }: { reason: string; id: string }) => (
  <Note tone="busy" title="The sample cannot be replayed here">
    <p>
      <Coded
        text={sentence(`${reason}; \`ampora samples replay ${id} --collector PATH\` replays on your own machine`)}
      />
    </p>
  </Note>
)
