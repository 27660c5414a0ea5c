import { indentJSON } from '../src/pages/run/preview/content'
import { expect, test } from './harness'

test('previews show files without running their scripts or loading their resources', async ({ page, weir, write, checkPage, baseURL }) => {
  // Each file reports that it was interpreted by logging a message or by requesting this path of the test cluster.
  const probe = `${baseURL}/probe`
  const script = `console.log('probe');fetch('${probe}')`
  const files = {
    'a.svg': `<svg xmlns="http://www.w3.org/2000/svg" width="80" height="40" onload="${script}"><script>${script}</script><image href="${probe}"/></svg>`,
    'b.md': `# Results\n\n<img src="${probe}" onerror="${script}">\n\n![plot](${probe}) [script](javascript:alert) [**page**](${probe})\n\n| a | b |\n|---|---|\n| | 2 |\n`,
    'c.html': `<script>${script}</script>`,
    'd.csv': `id,note\n007,"<b>a, b</b>"\n${'1,x\n'.repeat(500)}`,
    'e.txt': `${'a line of text\n'.repeat(30_000)}the end`,
    'f.bin': 'a\0b',
  }
  for (const [name, text] of Object.entries(files)) await write(name, text)
  const outputs = Object.fromEntries(Object.keys(files).map((name) => [name[0], name]))
  const steps = { make: { operator: 'command', with: { command: ['true'], files: outputs } } }
  await weir(
    'submit',
    await write('files.yaml', JSON.stringify({ apiVersion: 'weir/v1', kind: 'Workflow', name: 'files', steps })),
    '--watch',
  )

  const interpreted: string[] = []
  page.on('request', (request) => request.url() === probe && interpreted.push(request.url()))
  page.on('console', (message) => /probe|Content Security Policy|Trusted/.test(message.text()) && interpreted.push(message.text()))
  await page.goto('/runs/last?tab=files')
  await page.getByRole('button', { name: 'make.a' }).press('Enter')
  const preview = page.getByRole('dialog')
  const next = () => preview.getByRole('button', { name: 'Next' }).click()
  await expect(preview.getByRole('img')).toHaveJSProperty('naturalWidth', 80)
  await expect(preview.getByRole('img')).toHaveAttribute('src', /^data:/)

  await next()
  await expect(preview.getByRole('heading', { name: 'Results' })).toBeVisible()
  await expect(preview).toContainText('<img src=')
  await expect(preview.getByRole('region').getByRole('link')).toHaveText(['[image: plot]', 'page'])
  await expect(preview.getByRole('cell')).toHaveText(['', '2'])
  await expect(preview.locator('img')).toHaveCount(0)

  await next()
  await expect(preview).toContainText(files['c.html'])

  await next()
  await expect(preview).toContainText('The first 200 records.')
  await expect(preview.getByRole('row').nth(1).getByRole('cell')).toHaveText(['007', '<b>a, b</b>'])

  await next()
  await expect(preview).toContainText('The first 256 KiB.')
  await expect(preview).not.toContainText('the end')

  await next()
  await expect(preview).toContainText('binary file')
  await checkPage('preview')
  const download = page.waitForEvent('download')
  await preview.getByRole('link', { name: /^Download/ }).click()
  expect((await download).suggestedFilename()).toBe('f.bin')
  await preview.getByRole('button', { name: 'Close' }).click()
  await expect(page.getByRole('button', { name: 'make.a' })).toBeFocused()
  expect(interpreted).toEqual([])
})

test('JSON is indented without changing its values', () => {
  expect(indentJSON('{"id": 12345678901234567890,"a,\\"{":[NaN,[]],"cut":"x, y')).toBe(
    '{\n  "id": 12345678901234567890,\n  "a,\\"{": [\n    NaN,\n    []\n  ],\n  "cut": "x, y',
  )
})
