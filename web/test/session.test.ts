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
  }
  const number = /run (\d+)/.exec(await weir('submit', 'examples/hello/hello.yaml'))?.[1] ?? ''
  for (const tab of tabs) {
    await tab.bringToFront()
    await tab.getByRole('button', { name: '1 new run' }).click()
    await expect(tab.getByRole('link', { name: `hello ${number}` })).toBeVisible()
  }
  expect(crossOrigin).toEqual([])
})

test('user content is never rendered as HTML', async ({ page, weir }) => {
  const text = '<img src="/x" onerror="document.title = 1">'
  await weir('submit', 'examples/hello/hello.yaml', '--note', text, '--watch')
  await page.goto('/runs/last')
  await expect(page.getByRole('heading', { level: 1 })).toBeVisible()
  expect(await page.locator('img[src="/x"]').count()).toBe(0)
  const assignment = page.evaluate((html) => {
    document.body.innerHTML = html
  }, text)
  await expect(assignment).rejects.toThrow('TrustedHTML')
})
