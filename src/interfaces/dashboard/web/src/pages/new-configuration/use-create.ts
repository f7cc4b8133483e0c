import { useMutation } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { ApiError } from '~/api/client'
import { configurationExists, createConfiguration } from '~/api/configurations'
import { useRefresh } from '~/api/refresh'
import { putSecret, secretExists } from '~/api/secrets'
import type { StarterFile } from '~/api/types'

/** The value of each secret of a file, with the field in which it was typed. */
export type Keys = Record<string, { value: string; field: string; partTitle: string }>

interface Draft {
  name: string
  team?: string
  file: StarterFile
  keys: Keys
}

/** Makes the refusal of a secret's value name its field. */
function naming({ field, partTitle }: Keys[string], error: unknown) {
  const detail = error instanceof ApiError && error.details?.find(({ pointer }) => pointer === '/value')
  if (!detail) return error
  const message = `The key for ${partTitle} was refused: ${detail.detail}.`
  return new ApiError(error.status, error.code, message, [{ ...detail, pointer: `/values/${field}` }])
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
        const key = keys[secret]!
        const put = putSecret(secret, { value: key.value, hosts, revoke_old: false, team })
        await put.send({}).catch((error: unknown) => Promise.reject(naming(key, error)))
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
