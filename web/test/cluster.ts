// Playwright's global setup: starts one cluster for all tests, stores a login session, and returns the teardown.
//
//   WEIR          the binary to test; built from source if unset
//   WEIR_CONTEXT  with WEIR_TEST_KEEP=1, a running cluster to use instead, for fast iteration on a page
import { execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { chromium, type FullConfig } from '@playwright/test'

export default async function start(config: FullConfig): Promise<() => Promise<void>> {
  const dir = mkdtempSync(join(tmpdir(), 'weir-web-'))
  process.env.WEIR_TEST_DIR = dir
  if (!process.env.WEIR) {
    process.env.WEIR = join(dir, 'weir')
    execFileSync('go', ['build', '-o', process.env.WEIR, './cmd/weir'], { cwd: resolve(import.meta.dirname, '../..'), stdio: 'inherit' })
  }
  const program = process.env.WEIR
  let stop = async () => {}
  if (!process.env.WEIR_TEST_KEEP) {
    process.env.WEIR_CONTEXT = join(dir, 'context')
    process.env.AWS_EC2_METADATA_DISABLED = 'true'
    process.env.GOGC = '400' // Short-lived processes start faster without garbage collection.
    const log = join(dir, 'dev.log')
    const output = openSync(log, 'w')
    const dev = spawn(program, ['dev', '--port', '0', '--serve-port', '0', '--dir', join(dir, 'dev')], {
      stdio: ['ignore', 'pipe', output],
    })
    const ended = new Promise<void>((done) => dev.once('exit', () => done()))
    stop = async () => {
      dev.kill('SIGINT')
      await ended
    }
    await new Promise<void>((ready, fail) => {
      dev.stdout?.on('data', (text) => {
        if (String(text).includes('ready')) ready()
      })
      dev.once('exit', () => fail(new Error(`weir dev exited: ${readFileSync(log, 'utf8')}`)))
    })
  }
  const url = /http:\S+/.exec(execFileSync(program, ['console'], { encoding: 'utf8' }))?.[0]
  if (!url) throw new Error('weir console printed no URL')
  process.env.WEIR_TEST_URL = new URL(url).origin
  const browser = await chromium.launch(config.projects[0]?.use.launchOptions)
  const context = await browser.newContext()
  await (await context.newPage()).goto(url)
  await context.storageState({ path: join(dir, 'browser.json') })
  await browser.close()
  return async () => {
    await stop()
    rmSync(dir, { recursive: true, force: true })
  }
}
