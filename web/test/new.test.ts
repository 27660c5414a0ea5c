import { expect, test, weir } from './harness'

test.describe('new run', () => {
  test.beforeAll(async () => {
    await weir('data', 'add', 'digits', 'examples/digits/digits.csv.gz')
    await weir('submit', 'examples/digits/digits.yaml', '-p', 'data=digits@latest', '-p', 'epochs=1', '--watch')
  })

  test('clones a successful run with changed parameters', async ({ page, checkPage }) => {
    const last = JSON.parse(await weir('run', 'show', 'last', '-o', 'json'))
    await page.goto(`/new?like=${last.number}`)
    await expect(page.getByText(`No changes from run ${last.number}.`)).toBeVisible()
    await page.getByLabel('epochs').fill('2')
    // The editor and the form stay in sync.
    await expect(page.getByLabel('Workflow')).toContainText('epochs: {type: integer, default: 2}')
    await page.getByLabel('optimizer.learning_rate').fill('0.1')
    await expect(page.getByText('with epochs = 2, train.optimizer.learning_rate = 0.1')).toBeVisible()
    await expect(page.getByLabel('Workflow')).toContainText('{name: momentum, learning_rate: 0.1}')
    await checkPage('new')
    await page.getByRole('button', { name: /^Start run \(2 workers/ }).click()
    await expect(page).toHaveURL(/\/runs\/\d+$/)
    const run = JSON.parse(await weir('run', 'show', 'last', '-o', 'json'))
    expect(run.inputs.epochs).toBe(2)
    expect(run.spec).toContain('{name: momentum, learning_rate: 0.1}')
  })

  test('reports a validation error with a suggested fix', async ({ page, checkPage }) => {
    await page.goto('/new?data=digits')
    const editor = page.getByLabel('Workflow')
    await expect(editor).toContainText('label: label')
    await editor.getByText('operator: split').click()
    await page.keyboard.press('End')
    await page.keyboard.press('Enter')
    await page.keyboard.type('retires: 2')
    const problem = page.getByRole('list', { name: 'Problems' })
    await expect(problem).toContainText('unknown field "retires" (did you mean "retries"?)')
    await expect(page.getByRole('button', { name: /^Start/ })).toBeDisabled()
    await checkPage('new-mistake')
  })

  test('offers recent runs as starting points', async ({ page, checkPage }) => {
    await page.goto('/new')
    await expect(page.getByRole('heading', { name: 'Recent successful runs' })).toBeVisible()
    await checkPage('new-start')
  })
})
