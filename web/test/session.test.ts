import type { Route } from '@playwright/test'
import { expect, test } from './harness'

test.describe('a browser that is not logged in', () => {
  test.use({ storageState: { cookies: [], origins: [] } })

  test('logs in with a single-use code and returns to the requested URL', async ({ page, context, weir, checkPage }) => {
    await page.goto('/runs?filter=state%20%3D%20failed')
    await expect(page.getByText('weir console', { exact: true })).toBeVisible()
    await checkPage('login')
    const url = (await weir('console')).trim()
    await page.getByLabel(/paste the URL/).fill(url)
    await page.getByRole('button', { name: 'Log in' }).click()
    await expect(page).toHaveURL(/\/runs\?filter=state%20%3D%20failed$/)
    await expect(page.getByRole('heading', { name: 'Runs' })).toBeVisible()
    expect(await page.evaluate(() => document.cookie)).toBe('')

    // Leave the console first: without the cookie, its next request would redirect to /login and interrupt goto.
    await page.goto('about:blank')
    await context.clearCookies()
    await page.goto(url)
    await expect(page.getByRole('alert')).toContainText('invalid login code: it was already used')
  })
})

test('eight tabs receive updates despite the connection limit, with no cross-origin requests', async ({ page, context, weir }) => {
  const crossOrigin: string[] = []
  context.on('request', (request) => {
    if (new URL(request.url()).origin !== process.env.WEIR_TEST_URL) crossOrigin.push(request.url())
  })
  await weir('submit', 'examples/hello/hello.yaml', '--watch') // a cluster's first run would be listed without the button
  const tabs = [page]
  while (tabs.length < 8) tabs.push(await context.newPage())
  for (const tab of tabs) {
    await tab.goto('/runs')
    await expect(tab.getByRole('heading', { name: 'Runs' })).toBeVisible()
    // The heading appears before the list has loaded, and a run only counts as new if it is submitted after that.
    await expect(tab.getByRole('link', { name: /^hello/ }).first()).toBeVisible()
  }
  const number = /run (\d+)/.exec(await weir('submit', 'examples/hello/hello.yaml'))?.[1] ?? ''
  for (const tab of tabs) {
    await tab.bringToFront()
    await tab.getByRole('button', { name: '1 new run' }).click()
    await expect(tab.getByRole('link', { name: `hello ${number}` })).toBeVisible()
  }
  expect(crossOrigin).toEqual([])
})

test('a change that arrives during the initial request of a query is not lost', async ({ page, weir }) => {
  const first = /run (\d+)/.exec(await weir('submit', 'examples/hello/hello.yaml', '--watch'))?.[1] ?? ''
  const held = new Promise<() => Promise<void>>((resolve) => {
    const hold = async (route: Route) => {
      const response = await route.fetch()
      resolve(() => route.fulfill({ response }))
    }
    void page.route(/\/api\/v1\/runs\?.*after=/, hold, { times: 1 }).then(() => page.goto('/runs'))
  })
  const release = await held // the count of new runs, which is still 0
  await weir('submit', 'examples/hello/hello.yaml', '--watch')
  // The feed is ordered, so once the tag is visible, no later message can trigger the refetch.
  await weir('run', 'tag', first, `marker=${first}`)
  await expect(page.getByText(`marker=${first}`)).toBeVisible()
  await release()
  await expect(page.getByRole('button', { name: '1 new run' })).toBeVisible()
})

test('user content is never rendered as HTML', async ({ page, weir }) => {
  const text = '<img src="/x" onerror="document.title = 1">'
  await weir('submit', 'examples/hello/hello.yaml', '--note', text, '--watch')
  await page.goto('/runs/last')
  await expect(page.getByRole('heading', { level: 1 })).toBeVisible()
  await expect(page.getByText(text)).toBeVisible()
  expect(await page.locator('img[src="/x"]').count()).toBe(0)
  const assignment = page.evaluate((html) => {
    document.body.innerHTML = html
  }, text)
  await expect(assignment).rejects.toThrow('TrustedHTML')
})
