import { type ReactNode, useEffect } from 'react'

/** Sentence is a short summary at the top of a page or section. */
export function Sentence({ children }: { children: ReactNode }) {
  return <p className="sentence">{children}</p>
}

export interface PageProps {
  /** The heading and the title of the browser tab. */
  title: string
  /** Replaces title in the heading, for example to add a state mark. */
  head?: ReactNode
  sentence?: ReactNode
  /** Shown at the right of the header: the primary button, then a Menu. */
  actions?: ReactNode
  children?: ReactNode
}

export function Page({ title, head, sentence, actions, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · Weir`
  }, [title])
  return (
    <div className="page">
      <header>
        <h1>{head ?? title}</h1>
        {actions}
      </header>
      {sentence && <Sentence>{sentence}</Sentence>}
      {children}
    </div>
  )
}
