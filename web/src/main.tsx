import { QueryClient, QueryClientProvider } from '@tanstack/react-query'
import { StrictMode } from 'react'
import { createRoot } from 'react-dom/client'
import './ui/fonts.css'
import './ui/theme.css'
import './ui/ui.css'
import './app.css'
import { ApiError } from './api'
import { syncQueries } from './api/events'
import { App } from './app'
import { redirectMlflowURL } from './mlflow'
import { applyTheme } from './theme'

const client = new QueryClient({
  defaultOptions: {
    queries: {
      retry: (_, error) => error instanceof ApiError && error.code === 'unreachable',
      retryDelay: 4000,
      networkMode: 'always',
    },
    mutations: { networkMode: 'always' },
  },
})
syncQueries(client)
applyTheme()

await redirectMlflowURL((path) => history.replaceState(null, '', path))
addEventListener('hashchange', () => redirectMlflowURL((path) => location.replace(path))) // a URL pasted into an open tab

const root = document.getElementById('root')
if (root)
  createRoot(root).render(
    <StrictMode>
      <QueryClientProvider client={client}>
        <App />
      </QueryClientProvider>
    </StrictMode>,
  )
