// Autocompletion for workflow YAML, based on its JSON schema, the cluster's datasets and models, and the draft itself.
import type { Completion, CompletionContext, CompletionResult } from '@codemirror/autocomplete'
import type { Schemas } from '../../api'
import { cursorAt } from './cursor'

export interface Schema {
  $ref?: string
  $defs?: Record<string, Schema>
  properties?: Record<string, Schema>
  additionalProperties?: Schema | boolean
  items?: Schema
  anyOf?: Schema[]
  enum?: unknown[]
  const?: unknown
  type?: string | string[]
  description?: string
  default?: unknown
}

export interface CompletionData {
  schema?: Schema
  inputs: Schemas['DraftInput'][]
  steps: Schemas['DraftStep'][]
  columns: string[]
  /** Dataset and model references, such as "clicks@latest". */
  data: string[]
  models: string[]
}

/** expandSchema resolves $ref and returns the schema followed by all its anyOf alternatives. */
function expandSchema(root: Schema, schema: Schema | undefined): Schema[] {
  if (!schema) return []
  if (schema.$ref) return expandSchema(root, root.$defs?.[schema.$ref.replace('#/$defs/', '')])
  return [schema, ...(schema.anyOf ?? []).flatMap((item) => expandSchema(root, item))]
}

/** schemasAt returns the schemas that apply at a path. operator is the operator of the enclosing step. */
function schemasAt(root: Schema, path: string[], operator: string): Schema[] {
  let found = expandSchema(root, root)
  for (const [i, name] of path.entries()) {
    if (name === 'with' && path[i - 2] === 'steps') {
      found = expandSchema(root, root.$defs?.[operator])
      continue
    }
    found = found.flatMap((item) => {
      if (name === '[]') return expandSchema(root, item.items)
      const own = item.properties?.[name]
      return expandSchema(root, own ?? (typeof item.additionalProperties === 'object' ? item.additionalProperties : undefined))
    })
  }
  return found
}

/** operatorAround guesses the enclosing step's operator: the last one before offset, or else the first one after it. */
function operatorAround(text: string, offset: number): string {
  const before = [...text.slice(0, offset).matchAll(/operator: *([a-z]+)/g)].at(-1)
  return before?.[1] ?? text.slice(offset).match(/operator: *([a-z]+)/)?.[1] ?? ''
}

const quoted = (text: string) => (/^[\w./@-]+$/.test(text) ? text : JSON.stringify(text))

function valuesFor(schemas: Schema[], key: string, path: string[], known: CompletionData): Completion[] {
  const values: Completion[] = []
  const add = (label: string, detail = '', type = 'constant') => {
    if (!values.some((item) => item.label === label)) values.push({ label, detail, type })
  }
  for (const schema of schemas) {
    for (const item of schema.enum ?? []) add(String(item), item === schema.default ? 'default' : '')
    if (schema.type === 'boolean') for (const item of ['true', 'false']) add(item)
    if (schema.default !== undefined && typeof schema.default !== 'object') add(String(schema.default), 'default')
  }
  const setting = key === '[]' ? path.at(-1) : key
  if (['label', 'ignore', 'categories', 'order', 'group'].includes(setting ?? ''))
    for (const item of known.columns) add(quoted(item), 'column', 'text')
  if (['model', 'from', 'against'].includes(setting ?? '')) for (const item of known.models) add(item, 'model', 'text')
  if ((setting === 'default' && path[0] === 'inputs') || setting === 'data') for (const item of known.data) add(item, 'dataset', 'text')
  return values
}

/** references returns a completion for every input and step output. */
function references(known: CompletionData): Completion[] {
  return [
    ...known.inputs.map((input) => ({ label: `\${inputs.${input.name}}`, detail: input.type, type: 'variable' })),
    ...known.steps.flatMap((step) =>
      (step.makes ?? []).map((item) => ({ label: `\${steps.${step.name}.${item}}`, detail: step.operator, type: 'variable' })),
    ),
  ]
}

/** complete is the CodeMirror completion source. */
export function complete(context: CompletionContext, known: CompletionData): CompletionResult | null {
  const text = context.state.doc.toString()
  const reference = context.matchBefore(/\$\{?[\w.-]*/)
  if (reference) {
    const closed = text[context.pos] === '}'
    const options = references(known).map((item) => ({ ...item, apply: closed ? item.label.slice(0, -1) : item.label }))
    return { from: reference.from, options, validFor: /^\$\{?[\w.-]*$/ }
  }
  if (!known.schema || context.matchBefore(/#.*/)) return null
  const cursor = cursorAt(text, context.pos)
  if (!cursor.typed && !context.explicit && cursor.key === undefined) return null
  const operator = operatorAround(text, context.pos)
  const path = cursor.key === undefined ? cursor.path : [...cursor.path, cursor.key]
  const schemas = schemasAt(known.schema, path, operator)
  let options: Completion[]
  if (cursor.key === undefined) {
    const properties = Object.assign({}, ...schemas.map((item) => item.properties ?? {})) as Record<string, Schema>
    options = Object.entries(properties).map(([label, schema]) => ({
      label,
      type: 'property',
      apply: `${label}: `,
      info: schema.description,
    }))
  } else options = valuesFor(schemas, cursor.key, cursor.path, known)
  const from = context.matchBefore(/[\w@./-]*/)?.from ?? context.pos
  return options.length > 0 ? { from: Math.max(from, cursor.from), options, validFor: /^[\w@./-]*$/ } : null
}
