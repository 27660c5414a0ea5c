import { useState } from 'react'
import { useGet, usePost } from '../../api'
import { Button, Command, Dialog } from '../../ui'
import { ErrorNotice } from './action'
import './serving.css'

/** The rollout strategies, each with its settings for a deploy step and its CLI flag. */
const strategies = [
  { name: 'Immediate: switch all traffic once the version is loaded', settings: {}, flag: '' },
  { name: 'Canary: shift traffic gradually, roll back on errors or high latency', settings: { canary: {} }, flag: ' --canary' },
  { name: 'Traffic split: send 10% of requests until you promote or roll back', settings: { traffic: 0.1 }, flag: ' --traffic 0.1' },
  { name: 'A/B test: split users 50/50 and compare the versions', settings: { test: {} }, flag: ' --test' },
  { name: 'Shadow: mirror requests without returning the responses', settings: { shadow: true }, flag: ' --shadow' },
]

export interface DeployProps {
  name: string
  model: string
  /** The current version. */
  current?: number
  /** The preselected version. Defaults to the newest version other than the current one. */
  initial?: number
  onClose: () => void
}

/** DeployDialog deploys a model version with a choice of rollout strategy. */
export function DeployDialog({ name, model, current, initial, onClose }: DeployProps) {
  const versions = useGet('/models/{model}', { model })
  const list = versions.data?.versions?.toReversed() ?? []
  const [selected, setSelected] = useState(initial ? String(initial) : '')
  const [strategy, setStrategy] = useState(0)
  const deploy = usePost('/deployments')
  const version = selected || String(list.find((v) => v.version !== current && !v.held_back)?.version ?? list[0]?.version ?? '')
  const { settings, flag } = strategies[strategy] ?? { settings: {}, flag: '' }
  return (
    <Dialog title={`Deploy to ${name}`} onClose={onClose}>
      <form
        className="serving-form"
        onSubmit={(event) => {
          event.preventDefault()
          deploy.mutate({ body: { deployments: [{ model: `${model}@${version}`, name, ...settings }] } }, { onSuccess: onClose })
        }}
      >
        <label>
          Version of {model}
          <select value={version} onChange={(event) => setSelected(event.target.value)}>
            {list.map((v) => (
              <option key={v.version} value={v.version}>
                {v.version}
                {v.aliases?.length ? ` (${v.aliases.join(', ')})` : ''}
                {v.version === current ? ' (current)' : ''}
              </option>
            ))}
          </select>
        </label>
        <fieldset>
          <legend>Rollout strategy</legend>
          {strategies.map((item, i) => (
            <label key={item.name}>
              <input type="radio" name="way" checked={strategy === i} onChange={() => setStrategy(i)} /> {item.name}
            </label>
          ))}
        </fieldset>
        <p className="faint">Replicas, request logging and other deployment settings are unchanged.</p>
        <ErrorNotice error={deploy.error} />
        <Button kind="full" submit disabled={!version} busy={deploy.isPending && 'Deploying…'}>
          Deploy version {version}
        </Button>
        <Command line={`weir deploy ${model}@${version}${name === model ? '' : ` --name ${name}`}${flag}`} />
      </form>
    </Dialog>
  )
}
