import { useIsFetching } from '@tanstack/react-query'
import { Component, type ReactNode, Suspense, useEffect, useState } from 'react'
import { Link, Route, Switch, useLocation } from 'wouter'
import { ConnectionBanner } from './connectionbanner'
import { Palette, ShortcutList } from './palette'
import { navLinks, pages } from './routes'
import { Empty, Notice, Page, Skeleton, useShortcuts } from './ui'
import { Team, UserMenu } from './usermenu'

/** ErrorBoundary shows a page's rendering error instead of unmounting the whole console. */
class ErrorBoundary extends Component<{ children: ReactNode }, { error?: Error }> {
  state: { error?: Error } = {}
  static getDerivedStateFromError(error: Error) {
    return { error }
  }
  render() {
    if (!this.state.error) return this.props.children
    return <Notice kind="error">{`This page failed to render: ${this.state.error.stack ?? this.state.error.message}`}</Notice>
  }
}

/** LoadingBar shows that some part of the page still waits for its first response. It ignores refreshes. */
function LoadingBar() {
  const pending = useIsFetching({ predicate: ({ state }) => state.status === 'pending' && !state.errorUpdateCount })
  return pending > 0 && <div className="loading-bar" role="progressbar" aria-label="Loading the page" />
}

export function App() {
  const [location] = useLocation()
  const [open, setOpen] = useState<'find' | 'keys'>()
  useShortcuts({ '?': { description: 'Show keyboard shortcuts', run: () => setOpen('keys') } })
  useEffect(() => {
    const onKeyDown = (event: KeyboardEvent) => {
      if (event.key.toLowerCase() !== 'k' || !(event.metaKey || event.ctrlKey) || event.altKey || event.shiftKey) return
      event.preventDefault()
      setOpen((open) => (open === 'find' ? undefined : 'find'))
    }
    addEventListener('keydown', onKeyDown)
    return () => removeEventListener('keydown', onKeyDown)
  }, [])
  const close = () => setOpen(undefined)
  return (
    <>
      <nav className="sidebar" aria-label="Main navigation">
        <div className="brand">
          <img src="/icon.svg" alt="" width={18} height={18} />
          Weir
        </div>
        <Team />
        {navLinks.map(({ path, name }) => (
          <Link key={path} href={path} aria-current={(path === '/' ? location === '/' : location.startsWith(path)) ? 'page' : undefined}>
            {name}
          </Link>
        ))}
        <button type="button" onClick={() => setOpen('find')} title="Search runs, models, pages and actions (⌘K or Ctrl+K)">
          Search <kbd>⌘K</kbd>
        </button>
        <UserMenu />
      </nav>
      <main>
        <LoadingBar />
        <ConnectionBanner />
        <ErrorBoundary key={location}>
          <Suspense fallback={<Skeleton />}>
            <Switch>
              {pages.map(({ path, page }) => (
                <Route key={path} path={path} component={page} />
              ))}
              <Route>
                <Page title="Page not found">
                  <Empty>
                    There is no page at this URL. <Link href="/">Go to the home page</Link>
                  </Empty>
                </Page>
              </Route>
            </Switch>
          </Suspense>
        </ErrorBoundary>
      </main>
      {open === 'find' && <Palette onClose={close} />}
      {open === 'keys' && <ShortcutList onClose={close} />}
    </>
  )
}
