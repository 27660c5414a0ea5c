import { useMutation } from '@tanstack/react-query'
import { useState } from 'react'
import { type ApiError, post, type Schemas, useGet } from '../../api'
import { Bars } from '../../chart'
import { Button, Command, formatNumber, formatPercent, QueryView } from '../../ui'
import { ErrorNotice } from '../serving/action'
import { imageSide, Picture } from './picture'

type Input = Schemas['ModelInput']
type Signature = Schemas['DescribeModelResponse']
type PredictResponse = Schemas['PredictResponse']

/** Models with more inputs than this are edited as JSON instead of one field per input. */
const maxFields = 40

/** TestPrediction is a form, prefilled with an example record, that requests a prediction from a model version. */
export function TestPrediction({ name, version }: { name: string; version: number }) {
  const [record, setRecord] = useState(0)
  const query = useGet('/models/{model}/signature', { model: name, record })
  return (
    <section className="models-test" aria-label="Test prediction">
      <h2>Test version {version}</h2>
      <QueryView query={query}>
        {(signature) => (
          <Form
            key={`${signature.source} ${signature.command} ${record}`}
            name={name}
            signature={signature}
            onNext={() => setRecord(record + 1)}
          />
        )}
      </QueryView>
    </section>
  )
}

/** predictAndExplain requests a prediction with its contributions, and without them if the model rejects that request. */
async function predictAndExplain(model: string, record: unknown): Promise<PredictResponse> {
  const request = (explain: boolean) => post('/models/{model}/predict', { model }, { records: [record] as never, explain })
  const isRejected = (error: ApiError) => error.status >= 400 && error.status < 500 && !isLoading(error)
  return request(true).catch((error: ApiError) => (isRejected(error) ? request(false) : Promise.reject(error)))
}

/** isLoading reports whether a prediction timed out, as it does while a large model is loaded. */
const isLoading = (error: ApiError): boolean => error.code === 'aborted'

/** maxLoadRetries lets a model load for five minutes, at 15 seconds per request. */
const maxLoadRetries = 20

/** topItems is the number of items that a model with a catalog recommends in a test. */
const topItems = 10

/** recommend requests the best items of a model's catalog for a record without the item. */
const recommend = (model: string, record: unknown): Promise<PredictResponse> =>
  post('/models/{model}/predict', { model }, { records: [record] as never, top: topItems })

/** Items shows the best items of a catalog. */
function Items({ response }: { response: PredictResponse }) {
  return (
    <div className="models-prediction" aria-live="polite">
      <ol aria-label="Best items">
        {response.predictions?.map(({ outputs }) => (
          <li key={String(outputs?.name)}>
            <strong>{String(outputs?.name)}</strong> <span className="faint">{formatNumber(Number(outputs?.score))}</span>
          </li>
        ))}
      </ol>
      {(response.unknown?.length ?? 0) > 0 && <p>Columns with values not seen in training: {response.unknown?.join(', ')}.</p>}
    </div>
  )
}

function Form({ name, signature, onNext }: { name: string; signature: Signature; onNext: () => void }) {
  const inputs = (signature.takes ?? []).filter((input) => input.name !== signature.catalog)
  const [values, setValues] = useState(() => Object.fromEntries(inputs.map((input) => [input.name ?? '', input.example as unknown])))
  const [text, setText] = useState(() => JSON.stringify(values))
  const [inputError, setInputError] = useState('')
  const predict = useMutation<PredictResponse, ApiError, unknown>({
    mutationFn: (record) => (signature.catalog ? recommend : predictAndExplain)(name, record),
    retry: (failures, error) => isLoading(error) && failures < maxLoadRetries,
    retryDelay: 0,
  })
  const many = inputs.length > maxFields
  const side = many ? imageSide(inputs) : 0
  const send = () => {
    let record: unknown = values
    try {
      if (many) record = JSON.parse(text)
      setInputError('')
    } catch (error) {
      setInputError(`Invalid JSON: ${(error as Error).message}`)
      return
    }
    predict.mutate(record)
  }
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault()
        send()
      }}
    >
      {signature.about && <p>{signature.about}</p>}
      <p className="faint">
        {signature.source}{' '}
        {signature.truth !== undefined && signature.truth !== '' && (
          <button type="button" className="models-next" onClick={onNext}>
            Next example
          </button>
        )}
      </p>
      {side > 0 && <Picture side={side} values={inputs.map((input) => Number(input.example))} />}
      {many ? (
        <details className="models-json" open={side === 0}>
          <summary>Edit {inputs.length} input values as JSON</summary>
          <textarea
            rows={4}
            value={text}
            spellCheck={false}
            aria-label="Input values as JSON"
            onChange={(event) => setText(event.target.value)}
          />
        </details>
      ) : (
        <div className="models-fields">
          {inputs.map((input) => (
            <Field
              key={input.name}
              input={input}
              value={values[input.name ?? '']}
              onChange={(value) => setValues({ ...values, [input.name ?? '']: value })}
            />
          ))}
        </div>
      )}
      <div className="models-submit">
        <Button kind="full" submit busy={predict.isPending && 'Predicting…'}>
          Predict
        </Button>
        {signature.command && !many && <Command line={signature.command} />}
      </div>
      {inputError && <p role="alert">{inputError}</p>}
      <ErrorNotice error={predict.error} />
      {predict.data && signature.catalog && <Items response={predict.data} />}
      {predict.data && !signature.catalog && <Result response={predict.data} truth={signature.truth} label={signature.label} />}
    </form>
  )
}

/** Field edits one input. Numbers are sent as strings, which the model parses as it does values in data files. */
function Field({ input, value, onChange }: { input: Input; value: unknown; onChange: (value: unknown) => void }) {
  const name = input.name ?? ''
  const structured = typeof value === 'object' && value !== null
  const rounded = (value: unknown, digits: number) => formatNumber(Number(value), digits)
  const hint = input.deviation
    ? `Training mean ± standard deviation: ${rounded(input.mean, 3)} ± ${rounded(input.deviation, 2)}`
    : input.kind
  return (
    <label title={hint}>
      <span>{name}</span>
      <input
        value={value === null || value === undefined ? '' : structured ? JSON.stringify(value) : String(value)}
        placeholder={input.optional ? 'optional' : 'required'}
        inputMode={input.kind === 'number' ? 'decimal' : undefined}
        list={input.known?.length ? `known ${name}` : undefined}
        onChange={(event) => onChange(parseInput(event.target.value, structured))}
      />
      {(input.known?.length ?? 0) > 0 && (
        <datalist id={`known ${name}`}>
          {input.known?.map((known) => (
            <option key={known} value={known} />
          ))}
        </datalist>
      )}
    </label>
  )
}

function parseInput(text: string, structured: boolean): unknown {
  if (text === '') return null
  if (!structured) return text
  try {
    return JSON.parse(text)
  } catch {
    return text // The server reports the invalid value.
  }
}

/** topClasses keeps the first three classes, and up to ten that have a probability of at least 0.5%. */
const topClasses = (classes: Schemas['ClassProbability'][] = []) =>
  classes.slice(0, 10).filter((c, i) => i < 3 || Number(c.probability) >= 0.005)

/** Contributions shows the SHAP values of a prediction. */
function Contributions({ explanation }: { explanation: Schemas['PredictionExplanation'] }) {
  const format = (value: number) => formatNumber(value)
  const rows = (explanation.contributions ?? []).map(({ column = '', value }) => ({ name: column, value: Number(value ?? 0) }))
  const bias = Number(explanation.bias ?? 0)
  return (
    <>
      <h3>Contributions (SHAP values)</h3>
      <Bars
        name="Contributions"
        series={[{ name: '', color: 'var(--series-1)' }]}
        rows={rows.map(({ name, value }) => ({ name, values: [{ value, text: (value > 0 ? '+' : '') + format(value) }] }))}
      />
      <p>
        They move the raw score{explanation.class && ` of “${explanation.class}”`} from its average, {format(bias)}, to{' '}
        {format(rows.reduce((sum, row) => sum + row.value, bias))}.
      </p>
    </>
  )
}

/** Result shows the prediction and, if known, the true label. */
function Result({ response, truth, label }: { response: PredictResponse; truth?: string; label?: string }) {
  const p = response.predictions?.[0]
  if (!p) return null
  const value = p.value === undefined || p.value === null ? undefined : Number(p.value)
  const prediction = value !== undefined ? formatNumber(value, 5) : p.label
  const isCorrect = value === undefined && truth ? truth.trim() === p.label : undefined
  return (
    <div className="models-prediction" aria-live="polite">
      {prediction && (
        <p>
          {label ? `Predicted ${label}` : 'Prediction'}: <strong>{prediction}</strong>
          {truth && (isCorrect ? ' (matches the label)' : ` (actual: ${truth})`)}
        </p>
      )}
      <dl className="models-classes">
        {topClasses(p.probabilities).map((c) => (
          <div key={c.name}>
            <dt>{c.name || '(empty)'}</dt>
            <dd>
              <i style={{ width: `${100 * Number(c.probability)}%` }} />
            </dd>
            <dd>{formatPercent(Number(c.probability))}</dd>
          </div>
        ))}
      </dl>
      {p.explanation && <Contributions explanation={p.explanation} />}
      {Object.entries(p.outputs ?? {}).map(([name, output]) => (
        <p key={name}>
          {name}: <code>{JSON.stringify(output)}</code>
        </p>
      ))}
      {(response.unknown?.length ?? 0) > 0 && (
        <p>
          {response.unknown?.length === 1 ? 'This column has a value that was' : 'These columns have values that were'} not seen in
          training: {response.unknown?.map((column) => `“${column}”`).join(', ')}. An unseen value gives the model no information.
        </p>
      )}
      <p className="faint">
        {response.model}@{response.version} responded in {Math.max(1, Math.round(1000 * Number(response.seconds)))} ms.
      </p>
    </div>
  )
}
