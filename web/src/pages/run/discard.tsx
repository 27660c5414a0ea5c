// The confirmation of a retry that would discard checkpoints or replace files.
import { useMutation } from '@tanstack/react-query'
import { type ApiError, post } from '../../api'
import { Button, Notice } from '../../ui'

interface Retry {
  run: string
  body: object
  send: () => void
}

/** useDiscardGuard returns a check that sends a retry if its dry run has no warnings, and a notice that otherwise asks first. */
export function useDiscardGuard() {
  const dryRun = useMutation<{ warnings?: string[] }, ApiError, Retry>({
    mutationFn: ({ run, body }) => post('/runs/{run}/retry', { run }, { ...body, dry_run: true }),
    onSuccess: ({ warnings }, { send }) => {
      if (!warnings?.length) send()
    },
  })
  const warnings = dryRun.data?.warnings ?? []
  const confirm = () => {
    dryRun.variables?.send()
    dryRun.reset()
  }
  const question = warnings.length > 0 && (
    <Notice>
      {warnings.map((warning) => (
        <p key={warning}>{warning}</p>
      ))}
      <Button onClick={confirm}>Retry anyway</Button>
    </Notice>
  )
  return {
    check: dryRun.mutate,
    reset: dryRun.reset,
    isPending: dryRun.isPending,
    notice: dryRun.error ? <Notice kind="error">{dryRun.error.message}</Notice> : question,
  }
}
