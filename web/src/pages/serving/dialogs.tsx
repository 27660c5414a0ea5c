import { useMutation, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import { useLocation } from 'wouter'
import { type ApiError, remove, usePost } from '../../api'
import { Button, Command, Dialog } from '../../ui'
import { ErrorNotice } from './action'

interface Props {
  name: string
  onClose: () => void
}

/** ScaleDialog changes a deployment's number of replicas. */
export function ScaleDialog({ name, current, onClose }: Props & { current: string }) {
  const [replicas, setReplicas] = useState(current)
  const change = usePost('/deployments/{name}/{action}')
  return (
    <Dialog title={`Scale ${name}`} onClose={onClose}>
      <form
        className="serving-form"
        onSubmit={(event) => {
          event.preventDefault()
          change.mutate({ parameters: { name, action: 'scale' }, body: { replicas } }, { onSuccess: onClose })
        }}
      >
        <label>
          Replicas
          <input value={replicas} onChange={(event) => setReplicas(event.target.value)} pattern="\d+(\.\.\d+)?" required />
        </label>
        <p className="faint">Enter a number, or a range such as 1..8 for autoscaling. With 0 replicas, the model is loaded on demand.</p>
        <ErrorNotice error={change.error} />
        <Button kind="full" submit busy={change.isPending && 'Scaling…'}>
          Scale
        </Button>
        <Command line={`weir deployment scale ${name} ${replicas}`} />
      </form>
    </Dialog>
  )
}

/** RemoveDialog confirms the deletion of a deployment. */
export function RemoveDialog({ name, onClose }: Props) {
  const client = useQueryClient()
  const [, navigate] = useLocation()
  const removing = useMutation<unknown, ApiError>({
    mutationFn: () => remove('/deployments/{name}', { name }),
    onSuccess: () => {
      void client.invalidateQueries()
      navigate('/serving')
    },
  })
  return (
    <Dialog title={`Delete deployment ${name}?`} onClose={onClose}>
      <div className="serving-form">
        <p>Requests to {name} will fail, and the deployment history is deleted. The model remains in the registry.</p>
        <ErrorNotice error={removing.error} />
        <Button kind="full" busy={removing.isPending && 'Deleting…'} onClick={() => removing.mutate()}>
          Delete {name}
        </Button>
        <Command line={`weir deployment rm ${name}`} />
      </div>
    </Dialog>
  )
}
