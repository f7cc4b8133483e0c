import { useMutation } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { configurationExists, createConfiguration } from '~/api/configurations'
import { useRefresh } from '~/api/refresh'
import { putSecret, secretExists } from '~/api/secrets'
import type { StarterFile } from '~/api/types'

interface Draft {
  name: string
  team?: string
  file: StarterFile
  /** The value of each secret of the file. */
  keys: Record<string, string>
}

/** Stores the keys and then the file, and replaces nothing. `stored` has the secrets that exist even if that fails. */
export function useCreate() {
  const [stored, setStored] = useState<{ secret: string; team?: string }[]>([])
  const navigate = useNavigate()
  const refresh = useRefresh()
  const create = useMutation({
    mutationFn: async ({ name, team, file, keys }: Draft) => {
      const isOurs = (secret: string) => stored.some((it) => it.secret === secret && it.team === team)
      if (await configurationExists(name)) throw new Error(`The configuration ${name} exists. Use another name.`)
      for (const secret of Object.keys(file.secrets))
        if (!isOurs(secret) && (await secretExists(secret, team)))
          throw new Error(`The secret ${secret} exists. Use another name for the configuration.`)
      for (const [secret, hosts] of Object.entries(file.secrets)) {
        await putSecret(secret, { value: keys[secret], hosts, revoke_old: false, team }).send({})
        if (!isOurs(secret)) setStored((earlier) => [...earlier, { secret, team }])
      }
      const files = [{ name: '', content_type: 'text/yaml', body: file.body }]
      await createConfiguration(name, files, 'from starter parts', team)
    },
    onSuccess: async (_, { name }) => {
      await refresh()
      await navigate({ to: '/configurations/$name', params: { name } })
    },
    // The mutation's variables hold the keys.
    gcTime: 0,
  })
  return { create, stored: stored.map(({ secret }) => secret) }
}
