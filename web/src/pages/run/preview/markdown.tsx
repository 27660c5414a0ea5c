// Renders Markdown from its syntax tree. Raw HTML is shown as text, and images are not loaded.
import { GFM, parser } from '@lezer/markdown'
import { createElement, Fragment, type ReactNode, useMemo } from 'react'

type SyntaxNode = ReturnType<typeof parser.parse>['topNode']

const gfm = parser.configure(GFM)

/** Nodes that are nested more deeply are shown as their source. */
const maxDepth = 32

/** The element for each kind of node whose children are blocks. */
const blockTags: Record<string, string> = { Document: 'div', Blockquote: 'blockquote', BulletList: 'ul', ListItem: 'li' }
/** The element for each kind of node whose children are mixed with text. */
const inlineTags: Record<string, string> = {
  Paragraph: 'p',
  Task: 'p',
  Emphasis: 'em',
  StrongEmphasis: 'strong',
  Strikethrough: 'del',
  InlineCode: 'code',
}
const entities = new Map(Object.entries({ amp: '&', lt: '<', gt: '>', quot: '"', apos: "'", nbsp: '\u00a0' }))

export function Markdown({ text }: { text: string }) {
  const content = useMemo(() => {
    try {
      return render(text, gfm.parse(text).topNode, 0)
    } catch {
      return <pre>{text}</pre> // Extreme nesting overflows the parser's stack.
    }
  }, [text])
  return <div className="markdown">{content}</div>
}

function childrenOf(node: SyntaxNode): SyntaxNode[] {
  const children = []
  for (let child = node.firstChild; child; child = child.nextSibling) children.push(child)
  return children
}

function render(text: string, node: SyntaxNode, depth: number): ReactNode {
  const { name, from: key } = node
  const sourceOf = (part: SyntaxNode | null) => (part ? text.slice(part.from, part.to) : '')
  if (depth > maxDepth) return sourceOf(node)
  const blocks = () => childrenOf(node).map((child) => render(text, child, depth + 1))
  const inline = (parent = node, from = parent.from, to = parent.to) => {
    const parts: ReactNode[] = []
    let at = from
    for (const child of childrenOf(parent)) {
      if (child.from < from || child.to > to) continue
      parts.push(text.slice(at, child.from), render(text, child, depth + 1))
      at = child.to
    }
    return [...parts, text.slice(at, to)]
  }

  if (blockTags[name]) return createElement(blockTags[name], { key }, blocks())
  if (inlineTags[name]) return createElement(inlineTags[name], { key }, inline())
  const level = /Heading(\d)$/.exec(name)?.[1]
  if (level) return createElement(`h${Math.min(6, Number(level) + 2)}`, { key }, inline()) // below the dialog's h2
  switch (name) {
    case 'OrderedList':
      return createElement('ol', { key, start: Number.parseInt(sourceOf(node.firstChild), 10) }, blocks())
    case 'FencedCode':
    case 'CodeBlock':
      return <pre key={key}>{node.getChildren('CodeText').map(sourceOf).join('')}</pre>
    case 'HTMLBlock':
      return <pre key={key}>{sourceOf(node)}</pre>
    case 'HorizontalRule':
      return <hr key={key} />
    case 'HardBreak':
      return <br key={key} />
    case 'Escape':
      return sourceOf(node).slice(1)
    case 'Entity':
      return entities.get(sourceOf(node).slice(1, -1)) ?? sourceOf(node)
    case 'Table': {
      const rows = childrenOf(node).filter((row) => row.name === 'TableHeader' || row.name === 'TableRow')
      const cells = (row: SyntaxNode) =>
        cellsOf(row).map((cell) =>
          createElement(row.name === 'TableRow' ? 'td' : 'th', { key: cell.from }, cell.name === 'TableCell' && inline(cell)),
        )
      return (
        <table key={key}>
          <tbody>
            {rows.map((row) => (
              <tr key={row.from}>{cells(row)}</tr>
            ))}
          </tbody>
        </table>
      )
    }
    case 'URL':
    case 'Autolink': {
      const url = sourceOf(node.getChild('URL') ?? node)
      return link(key, url, url)
    }
    case 'Link':
    case 'Image': {
      const [open, close] = node.getChildren('LinkMark')
      const url = sourceOf(node.getChildren('URL').find((child) => child.from > (close?.from ?? 0)) ?? null)
      if (!url) return sourceOf(node) // a reference, or plain brackets
      const label = inline(node, open?.to, close?.from)
      return link(key, url, name === 'Image' ? ['[image: ', ...label, ']'] : label)
    }
    default:
      return name.endsWith('Mark') ? null : sourceOf(node)
  }
}

/** cellsOf returns one node per cell of a table row. An empty cell has no node, so its closing delimiter stands for it. */
function cellsOf(row: SyntaxNode): SyntaxNode[] {
  return childrenOf(row).filter((child, i, all) => child.name === 'TableCell' || all[i - 1]?.name === 'TableDelimiter')
}

/** link links to web pages only. Any other target, such as a script or a path of the console, stays text. */
function link(key: number, url: string, label: ReactNode): ReactNode {
  if (!/^https?:\/\//i.test(url)) return <Fragment key={key}>{label}</Fragment>
  return (
    <a key={key} href={url} title={url} target="_blank" rel="noopener noreferrer nofollow">
      {label}
    </a>
  )
}
