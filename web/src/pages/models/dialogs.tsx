import { useMutation, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import { type ApiError, put, remove, type Schemas } from '../../api'
import { Button, Command, Dialog } from '../../ui'
import { ErrorNotice } from '../serving/action'

type Version = Schemas['ModelVersion']

/** AliasDialog sets or removes an alias of a model version. */
export function AliasDialog({ version: v, all, onClose }: { version: Version; all: Version[]; onClose: () => void }) {
  const client = useQueryClient()
  const [alias, setAlias] = useState(v.aliases?.[0] ?? 'champion')
  const name = v.model ?? ''
  const has = v.aliases?.includes(alias)
  const holder = all.find((other) => other.aliases?.includes(alias))
  const change = useMutation<unknown, ApiError>({
    mutationFn: () => put('/names/{kind}/{name}/aliases/{alias}', { kind: 'model', name, alias }, { version: has ? 0 : v.version }),
    onSuccess: () => {
      void client.invalidateQueries()
      onClose()
    },
  })
  return (
    <Dialog title={`Alias for ${name}@${v.version}`} onClose={onClose}>
      <form
        className="serving-form"
        onSubmit={(event) => {
          event.preventDefault()
          change.mutate()
        }}
      >
        <label>
          Alias
          <input value={alias} onChange={(event) => setAlias(event.target.value.trim())} required />
        </label>
        <p className="faint">
          {has
            ? `${name}@${alias} already points to this version.`
            : holder
              ? `${name}@${alias} currently points to version ${holder.version}. Anything that follows the alias will switch to version ${v.version}.`
              : `Workflows and commands can then refer to this version as ${name}@${alias}.`}
        </p>
        <ErrorNotice error={change.error} />
        <Button kind="full" submit busy={change.isPending && 'Saving…'}>
          {has ? 'Remove alias' : 'Set alias'}
        </Button>
        <Command line={`weir model alias ${name} ${alias} ${has ? 'none' : v.version}`} />
      </form>
    </Dialog>
  )
}

/** RemoveVersion confirms the deletion of a model version. The server refuses to delete a version that is in use. */
export function RemoveVersion({ version: v, onClose }: { version: Version; onClose: () => void }) {
  const client = useQueryClient()
  const name = v.model ?? ''
  const removing = useMutation<unknown, ApiError>({
    mutationFn: () => remove('/names/{kind}/{name}/{version}', { kind: 'model', name, version: String(v.version) }),
    onSuccess: () => {
      void client.invalidateQueries()
      onClose()
    },
  })
  return (
    <Dialog title={`Delete ${name}@${v.version}?`} onClose={onClose}>
      <div className="serving-form">
        <p>This deletes the files of this model version. The version number is not reused. The source run is kept.</p>
        <ErrorNotice error={removing.error} />
        <Button kind="full" busy={removing.isPending && 'Deleting…'} onClick={() => removing.mutate()}>
          Delete version {v.version}
        </Button>
        <Command line={`weir model rm ${name}@${v.version}`} />
      </div>
    </Dialog>
  )
}
