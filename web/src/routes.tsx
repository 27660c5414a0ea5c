// The route table and the navigation links. A route is enabled if pages/NAME/index.tsx exists; its default export is
// the page.
import { type ComponentType, lazy } from 'react'
import Home from './pages/home'
import Runs from './pages/runs'

const chunks = import.meta.glob<{ default: ComponentType }>(['./pages/*/index.tsx', '!./pages/home/*', '!./pages/runs/*'])

const load = (page: string) => chunks[`./pages/${page}/index.tsx`]

/** pages maps path patterns to components. A page reads its path parameters with useParams(). */
export const pages: { path: string; page: ComponentType }[] = [
  { path: '/', page: Home },
  { path: '/runs', page: Runs },
  ...[
    ['/runs/:run', 'run'],
    ['/compare', 'compare'],
    ['/new', 'new'],
    ['/data/:name?', 'data'],
    ['/models/:name?', 'models'],
    ['/serving/:name?', 'serving'],
    ['/cluster', 'cluster'],
    ['/schedules', 'schedules'],
    ['/approvals', 'approvals'],
    ['/schedules/:name', 'schedule'],
    ['/people', 'users'],
  ].flatMap(([path = '', name = '']) => {
    const chunk = load(name)
    return chunk ? [{ path, page: lazy(chunk) }] : []
  }),
]

/** navLinks are the entries of the sidebar. */
export const navLinks = [
  { path: '/', name: 'Home' },
  { path: '/runs', name: 'Runs' },
  { path: '/data', name: 'Datasets' },
  { path: '/models', name: 'Models' },
  { path: '/serving', name: 'Serving' },
  { path: '/schedules', name: 'Schedules' },
  { path: '/approvals', name: 'Approvals' },
  { path: '/cluster', name: 'Cluster' },
  { path: '/people', name: 'Users' },
].filter(({ path }) => pages.some((page) => page.path === path || page.path.startsWith(`${path}/:`)))
