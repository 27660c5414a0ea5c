import { useQuery } from '@tanstack/react-query'
import { lazy, Suspense, useMemo, useRef, useState } from 'react'
import { useLocation } from 'wouter'
import { get, type Schemas, useGet, usePost } from '../../api'
import { Button, Command, download, Notice, Page, Skeleton } from '../../ui'
import type { CompletionData, Schema } from './complete'
import { isRun, useDraft } from './draft'
import { Field } from './form'

type Problem = Schemas['DraftProblem']

// Loaded lazily, because CodeMirror is larger than the rest of the console.
const Editor = lazy(() => import('./editor').then(({ Editor }) => ({ default: Editor })))

interface ComposeProps {
  /** The run or registered workflow to start from, or ''. */
  base: string
  /** The initial YAML if there is no base. */
  text: string
  /** The label column and the dataset of a generated starter workflow. */
  label?: string
  data?: string
}

/** shellQuote quotes a shell argument if necessary. */
const shellQuote = (text: string) => (/^[\w./:@%+,=-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`)

/** problemOf returns the validation message for an input or setting, without its subject. */
function problemOf(name: string, problems: Problem[]): string | undefined {
  const setting = name.replace(/^[^.]*\./, '')
  // A message names its subject first, followed by a space or a colon.
  const subjects = [`input ${name}`, ...(setting === name ? [] : [setting])]
  const prefixes = subjects.flatMap((subject) => [`${subject} `, `${subject}: `])
  for (const { message = '' } of problems) {
    const prefix = prefixes.find((item) => message.startsWith(item))
    if (prefix) return message.slice(prefix.length)
  }
  return undefined
}

export function Compose({ base, text, label, data }: ComposeProps) {
  const draft = useDraft(base, text)
  const { checked } = draft
  const [, navigate] = useLocation()
  const [note, setNote] = useState('')
  const [rerunAll, setRerunAll] = useState(false)
  const submit = usePost('/runs')
  const schedule = usePost('/schedules')
  const versions = useGet('/versions', { kind: 'data' })
  const models = useGet('/models')
  const schema = useQuery({
    queryKey: ['workflow schema'],
    queryFn: () => get('/workflow.schema.json'),
    staleTime: Number.POSITIVE_INFINITY,
  })
  const jump = useRef<(problem: Problem) => void>(() => {})
  const initialValues = useRef<Map<string, string>>(undefined)
  if (!initialValues.current && checked)
    initialValues.current = new Map(
      [...(checked.inputs ?? []), ...(checked.settings ?? [])].map((item) => [item.name ?? '', JSON.stringify(item.value)]),
    )

  const known = useMemo<CompletionData>(() => {
    const names = (all: { name?: string; version?: number }[]) => [...new Set(all.map((item) => `${item.name}@latest`))]
    return {
      schema: schema.data as Schema | undefined,
      inputs: checked?.inputs ?? [],
      steps: checked?.steps ?? [],
      columns: checked?.columns ?? [],
      data: names(versions.data?.versions ?? []),
      models: names((models.data?.versions ?? []).map((item) => ({ name: item.model }))),
    }
  }, [schema.data, checked, versions.data, models.data])

  const problems = checked?.problems ?? []
  const errors = problems.filter((problem) => !problem.warning)
  const inputs = checked?.inputs ?? []
  const missing = inputs.filter((input) => input.value === undefined || input.value === '')
  const isClone = isRun(base)
  const isNew = ([name, value]: [string, unknown]) => initialValues.current?.get(name) !== JSON.stringify(value)
  const changedInputs = Object.entries(draft.changed).filter(isNew)
  const changedSettings = Object.entries(draft.settings).filter(isNew)
  const changes = [...changedInputs, ...changedSettings]
  const steps = new Set(checked?.settings?.map((item) => item.name?.split('.')[0]))
  const unchanged = isClone && !draft.edited && changes.length === 0
  const ready = checked && errors.length === 0 && missing.length === 0 && !draft.waiting

  const start = () =>
    submit.mutate(
      // Reusing the base run's results (like) and rerunning all steps (fresh) are mutually exclusive.
      { body: { ...draft.request(), note, ...(unchanged ? { anew: true } : rerunAll ? { like: '', fresh: true } : {}) } },
      { onSuccess: (response) => navigate(`/runs/${response.run?.number}`) },
    )
  const flags = [
    ...changedInputs.map(([name, value]) => `-p ${name}=${shellQuote(String(value))}`),
    ...changedSettings.map(([name, value]) => `--set ${name}=${shellQuote(String(value))}`),
  ]
  const byName = isClone && !draft.edited && !rerunAll
  const command = unchanged
    ? `weir run reproduce ${base}`
    : byName
      ? ['weir submit --from-run', base, ...flags].join(' ')
      : `weir submit workflow.yaml${rerunAll ? ' --fresh' : isClone ? ` --from-run ${base}` : ''}`

  const pathInputs = inputs.filter(({ type, value }) => type === 'file' && /^\/|:\/\//.test(String(value))).map(({ name }) => name ?? '')
  const addSchedule = (fixed: string[]) =>
    schedule.mutate({ body: { run: draft.request(), fixed_inputs: fixed } }, { onSuccess: () => navigate('/schedules') })

  let sentence = 'Review the parameters, then start the run.'
  if (errors.length > 0) sentence = `Fix ${errors.length} ${errors.length === 1 ? 'error' : 'errors'} to start the run.`
  else if (missing.length > 0) sentence = `Enter a value for ${missing.map((input) => input.name).join(', ')}.`
  else if (unchanged) sentence = `No changes from run ${base}. Starting reruns all steps except exports and deployments.`
  else if (isClone && !draft.edited) {
    const changed = changes.map(([name, value]) => `${name} = ${value}`).join(', ')
    sentence = `Based on run ${base}, with ${changed}. ${rerunAll ? 'All' : 'Only the affected'} steps are rerun.`
  } else if (isClone) sentence = `Based on run ${base}, with an edited workflow.`
  else if (label)
    sentence = `This workflow trains a model to predict ${label} from the other columns of ${data}. Its comments explain each setting.`

  return (
    <Page
      title={checked?.name ? `New run of ${checked.name}` : 'New run'}
      sentence={checked && sentence}
      actions={
        <>
          {(checked?.starts?.length ?? 0) > 0 && (
            <Button
              busy={schedule.isPending && 'Scheduling…'}
              disabled={!ready}
              title="weir schedule add workflow.yaml"
              onClick={() => addSchedule([])}
            >
              {`Schedule: ${checked?.starts?.join('; ')}`}
            </Button>
          )}
          <Button kind="full" busy={submit.isPending && 'Starting…'} disabled={!ready} onClick={start} title={command}>
            {checked?.takes ? `Start run (${checked.takes})` : 'Start run'}
          </Button>
        </>
      }
    >
      {[draft.error, submit.error, schedule.error].map(
        (error) =>
          error && (
            <Notice key={error.message} kind="error">
              {error.message}
            </Notice>
          ),
      )}
      {schedule.error && pathInputs.length > 0 && (
        <p>
          <Button onClick={() => addSchedule(pathInputs)}>{`Schedule with fixed inputs: ${pathInputs.join(', ')}`}</Button>
        </p>
      )}
      {!checked && !draft.error && <Skeleton rows={10} />}
      {checked && (
        <div className="new-compose">
          <form
            className="new-form"
            aria-label="Inputs"
            onSubmit={(event) => {
              event.preventDefault()
              if (ready) start()
            }}
          >
            {inputs.map((input) => (
              <Field
                key={input.name}
                input={input}
                untouched={initialValues.current?.get(input.name ?? '') === JSON.stringify(input.value)}
                problem={problemOf(input.name ?? '', problems)}
                data={known.data}
                onChange={(value, file) => draft.set(input.name ?? '', value, file)}
              />
            ))}
            {checked.settings?.map((setting) => (
              <Field
                key={setting.name}
                input={setting}
                label={steps.size === 1 ? setting.name?.replace(/^[^.]*\./, '') : setting.name}
                untouched={initialValues.current?.get(setting.name ?? '') === JSON.stringify(setting.value)}
                problem={problemOf(setting.name ?? '', problems)}
                data={[]}
                onChange={(value) => draft.setSetting(setting.name ?? '', value)}
              />
            ))}
            {inputs.length + (checked.settings?.length ?? 0) === 0 && (
              <p className="faint">This workflow has no inputs. Edit the YAML to change it.</p>
            )}
            <div className="new-field">
              <label htmlFor="note">Note</label>
              <input
                id="note"
                type="text"
                placeholder="Purpose of this run (optional)"
                value={note}
                onChange={(event) => setNote(event.target.value)}
              />
            </div>
            <div className="new-field">
              <label htmlFor="again">Rerun all steps</label>
              <input
                id="again"
                type="checkbox"
                checked={rerunAll || unchanged}
                disabled={unchanged}
                onChange={(event) => setRerunAll(event.target.checked)}
              />
              <span className="about">{unchanged ? 'Always on when nothing has changed' : 'Ignore the step cache'}</span>
            </div>
            {problems.length > 0 && (
              <ul className="new-problems" aria-label="Problems">
                {problems.map((problem) => (
                  <li key={`${problem.line}:${problem.column}:${problem.message}`} data-warning={problem.warning}>
                    <button type="button" onClick={() => jump.current(problem)}>
                      <span className="faint">{`${problem.file ? `${problem.file}, ` : ''}line ${problem.line}`}</span> {problem.message}
                    </button>
                  </li>
                ))}
              </ul>
            )}
            <button type="submit" hidden />
            <p>
              <Command line={command} />
            </p>
            {!unchanged && !byName && (
              <Button kind="quiet" onClick={() => download('workflow.yaml', 'text/yaml', draft.text)}>
                Download workflow.yaml
              </Button>
            )}
          </form>
          <div>
            <Suspense fallback={<div className="new-editor" />}>
              <Editor text={draft.text} onChange={draft.write} problems={problems} known={known} jump={jump} />
            </Suspense>
          </div>
        </div>
      )}
    </Page>
  )
}
