import type { ApiError } from '../../api'
import { usePost } from '../../api'
import { Button, type ButtonProps, Command, Notice } from '../../ui'
import './serving.css'

export interface ActionButtonProps {
  deployment: string
  action: 'promote' | 'rollback' | 'traffic' | 'scale'
  label: string
  /** The label while the request is pending, such as "Promoting…". */
  busy: string
  /** The equivalent CLI command. */
  command: string
  body?: { share?: number; replicas?: string; reason?: string }
  kind?: ButtonProps['kind']
}

/** ActionButton applies an action to a deployment and shows the equivalent CLI command. */
export function ActionButton({ deployment, action, label, busy, command, body, kind }: ActionButtonProps) {
  const change = usePost('/deployments/{name}/{action}')
  return (
    <div className="serving-action">
      <Button
        kind={kind}
        title={command}
        busy={change.isPending && busy}
        onClick={() => change.mutate({ parameters: { name: deployment, action }, body })}
      >
        {label}
      </Button>
      <Command line={command} />
      <ErrorNotice error={change.error} />
    </div>
  )
}

export function ErrorNotice({ error }: { error: ApiError | null }) {
  return error && <Notice kind="error">{error.message}</Notice>
}
