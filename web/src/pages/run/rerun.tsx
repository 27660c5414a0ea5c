// The dialog that reruns a run with different parameters.
import { useState } from 'react'
import { useLocation } from 'wouter'
import { useGet, usePost } from '../../api'
import { Button, Command, Dialog, Notice, parameterName, QueryView } from '../../ui'
import { useDiscardGuard } from './discard'
import { hasEnded, type Run } from './types'

/** Matches the commonly changed settings. The others are collapsed. */
const commonSettings = /(^|\.)(learning_rate|rate|epochs|batch|units|patience|timeout|memory|workers)$/

interface Field {
  name: string
  /** The original value, as JSON. */
  value: unknown
  /** True for a workflow input, false for a step's setting. */
  input: boolean
}

export function RerunDialog({ run, onClose }: { run: Run; onClose: () => void }) {
  const number = String(run.number)
  const settings = useGet('/compare', { runs: [number], all: true })
  return (
    <Dialog title={`Rerun ${run.workflow} with different parameters`} onClose={onClose}>
      <QueryView query={settings}>
        {(response) => {
          const inputs = Object.entries((run.inputs ?? {}) as Record<string, unknown>).map(([name, value]) => ({
            name,
            value,
            input: true,
          }))
          const known = new Set([...inputs.map((field) => field.name), 'workflow', 'seed', 'numerics', 'edition'])
          const others = (response.settings ?? [])
            .filter(({ name = '' }) => !known.has(name) && isOwnSetting(run, name))
            .map(({ name = '', values }) => ({ name, value: parseValue(values?.[0] ?? ''), input: false }))
          return <Form run={run} fields={[...inputs, ...others]} onClose={onClose} />
        }}
      </QueryView>
    </Dialog>
  )
}

/**
 * isOwnSetting reports whether a setting belongs to one of the run's own steps. The settings of child runs can only be
 * changed by editing the workflow.
 */
function isOwnSetting(run: Run, setting: string): boolean {
  const [step, ...name] = setting.split('.')
  return name.length > 0 && Boolean(run.steps?.some((own) => own.name === step && !own.children))
}

/** parseValue parses text as JSON and falls back to a string. */
export function parseValue(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return text
  }
}

const formatValue = (value: unknown) => (typeof value === 'string' ? value : JSON.stringify(value))

function Form({ run, fields, onClose }: { run: Run; fields: Field[]; onClose: () => void }) {
  const [typed, setTyped] = useState<Record<string, string>>({})
  const [, navigate] = useLocation()
  const retry = usePost('/runs/{run}/retry')
  const submit = usePost('/runs')
  const guard = useDiscardGuard()
  const number = String(run.number)
  const canRetry = hasEnded(run) && run.state !== 'succeeded' // A successful run is submitted as a new run instead.

  const changed = fields.filter(({ name, value }) => typed[name] !== undefined && typed[name] !== formatValue(value))
  const valueIn = ({ name, value }: Field) => (typeof value === 'string' ? typed[name] : parseValue(typed[name] ?? ''))
  const collect = (input: boolean) =>
    Object.fromEntries(changed.filter((field) => field.input === input).map((field) => [field.name, valueIn(field)]))
  const body = { inputs: collect(true), settings: collect(false) }
  const flags = changed.map((field) => `${field.input ? '-p' : '--set'} ${field.name}=${shellQuote(typed[field.name] ?? '')}`).join(' ')
  const command = `weir ${canRetry ? `run retry ${number}` : `submit --from-run ${number}`}${flags && ` ${flags}`}`

  const send = () => retry.mutate({ parameters: { run: number }, body }, { onSuccess: onClose })
  const start = () => {
    if (canRetry) guard.check({ run: number, body, send })
    else
      submit.mutate(
        { body: { like: number, ...body } },
        { onSuccess: (response) => (response.run?.number ? navigate(`/runs/${response.run.number}`) : onClose()) },
      )
  }
  const error = retry.error ?? submit.error
  const first = fields.filter((field) => field.input || commonSettings.test(field.name))
  const rest = fields.filter((field) => !first.includes(field))
  const renderField = (field: Field, i: number) => (
    <label key={field.name}>
      <span>{parameterName(field.name)}</span>
      <input
        value={typed[field.name] ?? formatValue(field.value)}
        // biome-ignore lint/a11y/noAutofocus: a dialog focuses its first field
        autoFocus={i === 0 && field === first[0]}
        data-changed={changed.includes(field) || undefined}
        onChange={(event) => setTyped({ ...typed, [field.name]: event.target.value })}
      />
    </label>
  )
  return (
    <form
      className="run-form"
      onChange={guard.reset}
      onSubmit={(event) => {
        event.preventDefault()
        start()
      }}
    >
      {first.map(renderField)}
      {rest.length > 0 && (
        <details open={first.length === 0 || undefined}>
          <summary>{rest.length === 1 ? '1 more parameter' : `${rest.length} more parameters`}</summary>
          {rest.map(renderField)}
        </details>
      )}
      {guard.notice}
      {error && <Notice kind="error">{error.message}</Notice>}
      <p className="run-advice">
        <Button kind="full" submit busy={(guard.isPending || retry.isPending || submit.isPending) && 'Starting…'}>
          {changed.length === 0
            ? 'Rerun without changes'
            : `Rerun with ${changed.map((field) => `${parameterName(field.name)} = ${typed[field.name]}`).join(', ')}`}
        </Button>
        <Button href={`/new?like=${number}`}>Edit workflow</Button>
        <Button onClick={onClose}>Cancel</Button>
      </p>
      <Command line={command} />
    </form>
  )
}

/** shellQuote quotes a shell argument if necessary. */
export const shellQuote = (text: string) => (/^[\w.,:/@%+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`)
