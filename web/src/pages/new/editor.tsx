// A CodeMirror editor for workflows, with inline diagnostics, completion and undo. It is mounted in a shadow root,
// where its styles need no exception in the content security policy.
import { autocompletion, completionKeymap } from '@codemirror/autocomplete'
import { defaultKeymap, history, historyKeymap, indentWithTab } from '@codemirror/commands'
import { yaml } from '@codemirror/lang-yaml'
import { HighlightStyle, indentUnit, syntaxHighlighting } from '@codemirror/language'
import { type Diagnostic, lintGutter, lintKeymap, setDiagnostics } from '@codemirror/lint'
import { EditorState, type Text } from '@codemirror/state'
import { drawSelection, EditorView, highlightActiveLine, keymap, lineNumbers } from '@codemirror/view'
import { tags } from '@lezer/highlight'
import { useEffect, useRef } from 'react'
import type { Schemas } from '../../api'
import { type CompletionData, complete } from './complete'

type Problem = Schemas['DraftProblem']

const theme = EditorView.theme({
  '&': { color: 'var(--text)', fontSize: '12px', height: '100%' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { fontFamily: 'var(--mono)', lineHeight: '20px', overflow: 'auto' },
  '.cm-content': { caretColor: 'var(--text)', padding: '4px 0' },
  '.cm-cursor': { borderLeftColor: 'var(--text)' },
  '.cm-gutters': { background: 'var(--background)', color: 'var(--faint)', border: 'none' },
  '.cm-activeLine': { background: 'var(--raised)' },
  '&.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground, .cm-selectionBackground': { background: 'var(--selected)' },
  '.cm-tooltip': {
    background: 'var(--background)',
    color: 'var(--text)',
    border: 'none',
    boxShadow: 'var(--shadow)',
    borderRadius: 'var(--radius)',
  },
  '.cm-tooltip-autocomplete > ul > li[aria-selected]': { background: 'var(--selected)', color: 'var(--text)' },
  '.cm-completionInfo': { maxWidth: '40ch', padding: '8px', fontFamily: 'var(--sans)', whiteSpace: 'normal' },
  '.cm-completionDetail': { color: 'var(--faint)', fontStyle: 'normal' },
  '.cm-diagnostic': { fontFamily: 'var(--sans)', padding: '6px 8px', maxWidth: '70ch', whiteSpace: 'pre-wrap' },
  '.cm-diagnostic-error': { borderLeftColor: 'var(--failed)' },
  '.cm-diagnosticAction': { background: 'none', color: 'var(--accent)', border: '1px solid var(--line)', borderRadius: 'var(--radius)' },
  '.cm-lintRange-error': { backgroundImage: 'none', textDecoration: 'underline wavy var(--failed)', textUnderlineOffset: '3px' },
  '.cm-lintRange-warning': { backgroundImage: 'none', textDecoration: 'underline dotted var(--text)', textUnderlineOffset: '3px' },
  '.cm-lint-marker': { content: 'none', width: '14px', height: '20px' },
  '.cm-lint-marker-error::before': { content: '"✕"', color: 'var(--failed)' },
  '.cm-lint-marker-warning::before': { content: '"!"', color: 'var(--text)' },
})

const highlight = HighlightStyle.define([
  { tag: tags.comment, color: 'var(--faint)' },
  { tag: [tags.propertyName, tags.definition(tags.propertyName)], fontWeight: '600' },
])

/** spanOf returns the document range of a problem, clamped in case the text has changed. */
function spanOf(doc: Text, problem: Problem): { from: number; to: number } {
  const line = doc.line(Math.min(Math.max(problem.line ?? 1, 1), doc.lines))
  // Columns count code points, whereas CodeMirror offsets count UTF-16 code units.
  const characters = [...line.text]
  const at = (column: number) => line.from + characters.slice(0, column).join('').length
  const from = at((problem.column ?? 1) - 1)
  return { from, to: Math.max(from, at((problem.column ?? 1) - 1 + (problem.width ?? 1))) }
}

export interface EditorProps {
  text: string
  onChange: (text: string) => void
  problems: Problem[]
  known: CompletionData
  /** The editor sets this ref to a function that moves the cursor to a problem. */
  jump: { current: (problem: Problem) => void }
}

export function Editor({ text, onChange, problems, known, jump }: EditorProps) {
  const host = useRef<HTMLDivElement>(null)
  const view = useRef<EditorView | null>(null)
  const latest = useRef({ onChange, known })
  latest.current = { onChange, known }
  // The document versions typed since the last text prop. The prop can lag behind fast typing and must not undo it.
  const typed = useRef<string[]>([])

  // biome-ignore lint/correctness/useExhaustiveDependencies: the editor is created once; the effects below update it
  useEffect(() => {
    const element = host.current
    if (!element) return
    const root = element.shadowRoot ?? element.attachShadow({ mode: 'open' })
    const editor = new EditorView({
      root,
      parent: root,
      state: EditorState.create({
        doc: text,
        extensions: [
          lineNumbers(),
          lintGutter(),
          history(),
          drawSelection(),
          highlightActiveLine(),
          indentUnit.of('  '),
          yaml(),
          syntaxHighlighting(highlight),
          theme,
          autocompletion({ override: [(context) => complete(context, latest.current.known)] }),
          keymap.of([...completionKeymap, ...lintKeymap, ...historyKeymap, ...defaultKeymap, indentWithTab]),
          EditorView.contentAttributes.of({ 'aria-label': 'Workflow', tabindex: '0' }),
          EditorView.updateListener.of((update) => {
            if (!update.docChanged || update.transactions.some((item) => item.isUserEvent('form'))) return
            const now = update.state.doc.toString()
            typed.current.push(now)
            latest.current.onChange(now)
          }),
        ],
      }),
    })
    view.current = editor
    jump.current = (problem) => {
      const { from } = spanOf(editor.state.doc, problem)
      editor.dispatch({ selection: { anchor: from }, scrollIntoView: true })
      editor.focus()
    }
    return () => editor.destroy()
  }, [])

  useEffect(() => {
    const editor = view.current
    const before = editor?.state.doc.toString() ?? ''
    typed.current = typed.current.slice(Math.max(typed.current.indexOf(text), 0))
    if (!editor || before === text || typed.current[0] === text) return
    typed.current = []
    // Replace only the differing range, to preserve the cursor and the scroll position.
    let start = 0
    while (start < text.length && text[start] === before[start]) start++
    let end = 0
    while (end < Math.min(text.length, before.length) - start && text.at(-1 - end) === before.at(-1 - end)) end++
    editor.dispatch({ changes: { from: start, to: before.length - end, insert: text.slice(start, text.length - end) }, userEvent: 'form' })
  }, [text])

  useEffect(() => {
    const editor = view.current
    if (!editor) return
    const diagnostics: Diagnostic[] = problems
      .filter((problem) => !problem.file)
      .map((problem) => ({
        ...spanOf(editor.state.doc, problem),
        severity: problem.warning ? 'warning' : 'error',
        message: problem.message ?? '',
        actions: problem.fix
          ? [
              {
                name: `Replace with ${problem.fix}`,
                apply: (target, from, to) => target.dispatch({ changes: { from, to, insert: problem.fix ?? '' } }),
              },
            ]
          : undefined,
      }))
    editor.dispatch(setDiagnostics(editor.state, diagnostics))
  }, [problems])

  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: only keeps typing from triggering page shortcuts
    <div
      className="new-editor"
      ref={host}
      onKeyDown={(event) => {
        if (!event.metaKey && !event.ctrlKey) event.nativeEvent.stopPropagation()
      }}
    />
  )
}
