import { SegmentedControl } from '@mantine/core'
import { useDebouncedValue } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useMemo, useState } from 'react'
import { availableComponentsQuery, checkQuery, configurationQuery, settingsQuery } from '~/api/configurations'
import { groupsQuery } from '~/api/groups'
import type { File, Finding } from '~/api/types'
import { PipelineGraph } from '~/collector/PipelineGraph'
import { Diff } from '~/diff/Diff'
import { looksLikePart, usesOf } from '~/domain/parts'
import { FailureNote, failuresOf } from '~/parts/Failures'
import { Note } from '~/ui/Note'
import { Page } from '~/ui/Page'
import { Checks } from './Checks'
import { SaveForm } from './SaveForm'
import { Trial } from './Trial'
import { YamlEditor } from './YamlEditor'
import classes from './EditorPage.module.css'

const CHECK_AFTER_MS = 350

interface Props {
  name: string
  /** The version that the draft is based on; 0 for a new configuration. */
  base: number
  /** The newest one by now. */
  newest: number
  original: File[]
}

type View = 'edit' | 'pipelines' | 'changes' | 'sample'

const titleOf = (file: File) => file.name || 'Main file'

export function Editor({ name, base, newest, original }: Props) {
  const [files, setFiles] = useState(original)
  const [open, setOpen] = useState(0)
  const [view, setView] = useState<View>('edit')
  const [selectedFinding, setSelectedFinding] = useState<Finding>()
  const [settled] = useDebouncedValue(files, CHECK_AFTER_MS)
  const groups = useQuery(groupsQuery()).data ?? []
  const group = usesOf(name, groups)[0]?.group.name
  const isNewPart = !base && looksLikePart(original) && looksLikePart(files)
  const check = useQuery(checkQuery(name, settled, group, isNewPart))
  const available = useQuery(availableComponentsQuery(group)).data
  const settings = useQuery(settingsQuery()).data
  const stored = useQuery({ ...configurationQuery(name), enabled: base > 0 }).data
  const file = files[open]!
  const findings = useMemo(
    () => check.data?.findings.filter((finding) => finding.file === file.name) ?? [],
    [check.data, file.name],
  )
  const write = (body: string) => setFiles(files.map((old, index) => (index === open ? { ...old, body } : old)))
  const show = (finding: Finding) => {
    setOpen(
      Math.max(
        0,
        files.findIndex(({ name }) => name === finding.file),
      ),
    )
    setView('edit')
    setSelectedFinding({ ...finding })
  }

  return (
    <Page
      title={base ? `Edit ${name}` : `New configuration ${name}`}
      above={
        base ? (
          <Link to="/configurations/$name" params={{ name }}>
            {name}
          </Link>
        ) : (
          <Link to="/configurations">Configurations</Link>
        )
      }
      lead={
        base
          ? `Based on version ${base}. Saving creates a new version; agents keep what they run until you roll it out.`
          : 'Saving creates version 1.'
      }
      actions={
        <SegmentedControl
          aria-label="View"
          value={view}
          onChange={(next) => setView(next as View)}
          data={[
            { value: 'edit', label: 'Edit' },
            { value: 'pipelines', label: 'Pipelines' },
            ...(base ? [{ value: 'changes', label: 'Changes' }] : []),
            { value: 'sample', label: 'Try on a sample' },
          ]}
        />
      }
    >
      <div className={classes.columns} data-view={view}>
        <div className={classes.main}>
          <FailureNote failures={failuresOf(stored?.failures, base)} />
          {isNewPart && view !== 'sample' && (
            <Note tone="busy" title="No group has this part yet">
              Its pipelines are checked when you add it to a group. A sample shows what it does there.
            </Note>
          )}
          {files.length > 1 && view !== 'sample' && (
            <SegmentedControl
              className={classes.files}
              aria-label="File"
              value={String(open)}
              onChange={(next) => setOpen(Number(next))}
              data={files.map((one, index) => ({ value: String(index), label: titleOf(one) }))}
            />
          )}
          <div hidden={view !== 'edit'}>
            {file.body === undefined ? (
              <p>This file is not text. It is saved as it is.</p>
            ) : (
              <YamlEditor
                key={open}
                text={file.body}
                findings={findings}
                available={available}
                settings={settings}
                selectedFinding={selectedFinding}
                onChange={write}
              />
            )}
          </div>
          {view === 'pipelines' && <PipelineGraph yaml={file.body ?? ''} />}
          {view === 'sample' && <Trial name={name} files={files} groups={groups} />}
          {view === 'changes' && (
            <Diff
              before={original[open]?.body ?? ''}
              after={file.body ?? ''}
              names={[`version ${base}`, 'this draft']}
              same="Nothing has changed yet."
            />
          )}
        </div>
        <aside hidden={view === 'sample'}>
          <SaveForm
            name={name}
            base={base}
            newest={newest}
            files={files}
            isChanged={files.some(({ body }, index) => body !== original[index]?.body)}
            errors={check.data?.findings.filter(({ severity }) => severity === 'error') ?? []}
          />
          {/* The findings come last, because their height changes while the user reaches for the button. */}
          <Checks result={check.data} problem={check.error?.message} onShow={show} />
        </aside>
      </div>
    </Page>
  )
}
