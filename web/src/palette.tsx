import { useDeferredValue, useState } from 'react'
import { useLocation } from 'wouter'
import { useGet } from './api'
import { navLinks, pages } from './routes'
import { applyTheme, type Theme } from './theme'
import { activeShortcuts, Dialog, StateMark } from './ui'

interface Result {
  kind: string
  label: string
  detail?: string
  state?: string
  shortcut?: string
  run: () => void
}

/** logOut ends this browser's session and opens the login page. */
async function logOut() {
  await fetch('/logout', { method: 'POST' })
  location.assign('/login')
}

const likePattern = (text: string) => `'%${text.replaceAll("'", "''")}%'`

/** Palette is the command palette, which searches runs, models, pages and actions. */
export function Palette({ onClose }: { onClose: () => void }) {
  const [text, setText] = useState('')
  const [selected, setSelected] = useState(0)
  const [, navigate] = useLocation()
  const [keys] = useState(activeShortcuts) // the shortcuts of the underlying page
  const search = useDeferredValue(text.trim())
  const runs = useGet('/runs', {
    summaries: true,
    limit: 6,
    order: 'number desc',
    telling: 1,
    filter: /^\d+$/.test(search) ? `number = ${search}` : search && `workflow ilike ${likePattern(search)}`,
  })
  const models = useGet('/models', { summaries: true, limit: 6, search })
  const go = (path: string) => () => navigate(path)
  const themes: [string, Theme][] = [
    ['Light theme', 'light'],
    ['Dark theme', 'dark'],
    ['System theme', ''],
  ]
  const isPage = (path: string) => pages.some((page) => page.path === path)
  const all: Result[] = [
    ...navLinks.map(({ path, name }) => ({ kind: 'page', label: name, run: go(path) })),
    ...(isPage('/new') ? [{ kind: 'page', label: 'New run', run: go('/new') }] : []),
    ...Object.entries(keys).map(([shortcut, { description, run }]) => ({ kind: 'action', label: description, shortcut, run })),
    ...(models.data?.summaries ?? []).map(({ model = '' }) => ({
      kind: 'model',
      label: model,
      run: go(`/models/${encodeURIComponent(model)}`),
    })),
    ...themes.map(([label, theme]) => ({ kind: 'action', label, run: () => applyTheme(theme) })),
    { kind: 'action', label: 'Log out', run: logOut },
  ]
  const words = text.toLowerCase().split(/\s+/)
  const matches = ({ label, kind }: Result) => words.every((word) => `${kind} ${label}`.toLowerCase().includes(word))
  const found: Result[] = [
    ...all.filter(matches).slice(0, text ? 8 : 12),
    ...(runs.data?.summaries ?? []).map(({ number, workflow, state, note }) => ({
      kind: 'run',
      label: `${workflow} ${number}`,
      detail: note,
      state,
      run: go(`/runs/${number}`),
    })),
  ]
  const at = Math.min(selected, found.length - 1)
  const activate = (result?: Result) => {
    onClose()
    result?.run()
  }
  return (
    <Dialog title="Search" onClose={onClose} plain>
      <div className="palette">
        <input
          type="text"
          role="combobox"
          aria-label="Search runs, models, pages and actions"
          aria-expanded="true"
          aria-controls="found"
          aria-activedescendant={`found-${at}`}
          placeholder="Search runs, models, pages and actions"
          autoFocus
          value={text}
          onChange={(event) => {
            setText(event.target.value)
            setSelected(0)
          }}
          onKeyDown={(event) => {
            const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
            if (step) setSelected((at + step + found.length) % found.length)
            else if (event.key === 'Enter') activate(found[at])
            else return
            event.preventDefault()
          }}
        />
        <div id="found" role="listbox" aria-label="Search results">
          {found.map((result, i) => (
            <div
              key={`${result.kind} ${result.label} ${result.shortcut ?? ''}`}
              id={`found-${i}`}
              role="option"
              aria-selected={i === at}
              tabIndex={-1}
              onPointerMove={() => setSelected(i)}
              onClick={() => activate(result)}
              onKeyDown={() => {}}
            >
              {result.state && <StateMark state={result.state} />}
              <span>{result.label}</span>
              <small>{result.detail}</small>
              {result.shortcut ? <kbd>{result.shortcut}</kbd> : <small>{result.kind}</small>}
            </div>
          ))}
          {found.length === 0 && <p className="faint">{runs.isLoading || models.isLoading ? 'Searching…' : 'No results.'}</p>}
        </div>
      </div>
    </Dialog>
  )
}

/** ShortcutList is the dialog that lists the current page's keyboard shortcuts. */
export function ShortcutList({ onClose }: { onClose: () => void }) {
  const [keys] = useState(activeShortcuts)
  const list = [
    ...Object.entries(keys).map(([key, { description }]) => [key, description]),
    ['⌘K or Ctrl+K', 'Search runs, models, pages and actions'],
    ['Esc', 'Close a dialog or menu'],
  ]
  return (
    <Dialog title="Keyboard shortcuts" onClose={onClose}>
      <dl className="keys">
        {list.map(([key, description]) => (
          <div key={key}>
            <dt>
              <kbd>{key}</kbd>
            </dt>
            <dd>{description}</dd>
          </div>
        ))}
      </dl>
    </Dialog>
  )
}
