import { expect, test } from './harness'

const breaks = `apiVersion: weir/v1
kind: Workflow
name: breaks
steps:
  read:
    operator: command
    with: {command: [python3, -c, "{}['age']"]}
`

test('the home page lists a failure until it is dismissed or fixed', async ({ page, weir, write, checkPage }) => {
  await weir('submit', await write('breaks.yaml', breaks), '--watch').catch(() => {}) // the run is expected to fail
  await weir('submit', 'examples/hello/hello.yaml', '--watch')
  await page.goto('/')
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(/run.* failed/)
  const failure = page.getByRole('link', { name: /breaks/ }).first()
  await expect(failure).toContainText('KeyError')
  await checkPage('home')
  await failure.click()
  await expect(page).toHaveURL(/\/runs\/\d+$/)
  const run = page.url().split('/').at(-1)
  await page.goBack()
  const dismiss = page.getByRole('button', { name: `Dismiss run ${run}`, exact: true })
  await dismiss.click()
  await expect(dismiss).toHaveCount(0)
  await weir('run', 'retry', String(run), '--watch').catch(() => {}) // it fails again
  await expect(dismiss).toBeVisible()
  await weir('submit', await write('breaks.yaml', breaks.replace("{}['age']", 'pass')), '--watch')
  await expect(dismiss).toHaveCount(0)
})

test('the command palette opens a run, and ? lists the shortcuts', async ({ page, weir }) => {
  await weir('submit', 'examples/hello/hello.yaml', '--watch')
  await page.goto('/')
  await expect(page.getByRole('heading', { level: 1 })).toBeVisible()
  await page.keyboard.press('Control+k')
  // The results for a shorter text also list the run, but they disappear when the search for the whole word starts.
  const search = page.waitForRequest((request) => new URL(request.url()).searchParams.get('filter') === "workflow ilike '%hello%'")
  await page.keyboard.type('hello')
  await search
  await expect(page.getByRole('option', { name: /hello/ }).first()).toBeVisible()
  await page.keyboard.press('Enter')
  await expect(page).toHaveURL(/\/runs\/\d+$/)
  await page.keyboard.press('?')
  await expect(page.getByRole('dialog', { name: 'Keyboard shortcuts' })).toBeVisible()
})

test('a lost connection shows a banner and keeps the cached data', async ({ page, weir }) => {
  await weir('submit', 'examples/hello/hello.yaml', '--watch')
  await page.goto('/runs')
  const row = page.getByRole('row', { name: /hello/ }).first()
  await expect(row).toBeVisible()
  await page.context().setOffline(true)
  await page.getByRole('combobox').fill('user') // triggers a request
  await expect(page.getByText(/Connection lost at/)).toBeVisible()
  await expect(row).toBeVisible()
  await page.context().setOffline(false)
  await expect(page.getByText(/Connection lost at/)).toHaveCount(0)
})
