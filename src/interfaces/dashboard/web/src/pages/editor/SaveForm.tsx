import { TextInput } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useBlocker, useNavigate, useSearch } from '@tanstack/react-router'
import { useState } from 'react'
import { configurationQuery, createConfiguration, saveVersion } from '~/api/configurations'
import { useRefresh } from '~/api/refresh'
import type { File, Finding } from '~/api/types'
import { plural } from '~/domain/format'
import { ownerOf } from '~/domain/sources'
import { RoleButton } from '~/session/RoleButton'
import { useSharedReason } from '~/session/team'
import { Failure } from '~/ui/Failure'
import { Note } from '~/ui/Note'
import classes from './EditorPage.module.css'

interface Props {
  name: string
  base: number
  newest: number
  files: File[]
  isChanged: boolean
  errors: Finding[]
}

export function SaveForm({ name, base, newest, files, isChanged, errors }: Props) {
  const [comment, setComment] = useState('')
  const { team } = useSearch({ from: '/configurations/$name/edit' })
  const stored = useQuery({ ...configurationQuery(name), enabled: newest > 0 }).data
  const shared = useSharedReason(stored)
  const navigate = useNavigate()
  const refresh = useRefresh()
  const save = useMutation({
    mutationFn: () =>
      newest ? saveVersion(name, files, comment, stored?.team) : createConfiguration(name, files, comment, team),
    onSuccess: async () => {
      await refresh(['configurations'])
      await navigate({ to: '/configurations/$name', params: { name }, ignoreBlocker: true })
    },
  })
  const isDraft = isChanged && !save.isSuccess
  useBlocker({
    shouldBlockFn: () => isDraft && !confirm('Leave without saving? The draft is lost.'),
    enableBeforeUnload: () => isDraft,
  })
  const owner = ownerOf(stored?.source)
  const missing =
    shared ??
    (!isChanged && base ? 'Nothing has changed.' : undefined) ??
    (owner && !comment.trim() ? 'Write a comment first.' : undefined)

  return (
    <form
      className={classes.save}
      onSubmit={(event) => {
        event.preventDefault()
        if (!missing) save.mutate()
      }}
    >
      <TextInput
        label="What changed?"
        description={owner && `The source ${owner} owns this configuration, and its next apply undoes your edit.`}
        placeholder="Sample 5 % instead of 10 %"
        maxLength={500}
        value={comment}
        onChange={(event) => setComment(event.currentTarget.value)}
      />
      {newest > base && (
        <Note tone="warn" title={`Version ${newest} was saved meanwhile`}>
          Yours will not have its changes.
        </Note>
      )}
      {save.error && <Failure title="Not saved" error={save.error} />}
      <RoleButton
        needs="operator"
        why={missing}
        variant="filled"
        fullWidth
        loading={save.isPending}
        onClick={() => save.mutate()}
      >
        Save version {newest + 1}
      </RoleButton>
      {missing && <p className="quiet">{missing}</p>}
      {!missing && errors.length > 0 && <p className={classes.errors}>{refusalText(errors)}</p>}
    </form>
  )
}

function refusalText(errors: Finding[]) {
  const faults = errors.filter(({ rule }) => rule !== 'policy').length
  return faults
    ? `With ${plural(faults, 'error')} in it, collectors will refuse this version.`
    : 'A policy will deny the rollout of this version.'
}
