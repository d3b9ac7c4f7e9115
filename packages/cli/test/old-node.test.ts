import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'

const entry = fileURLToPath(new URL('../bin/instar.js', import.meta.url))

async function runOn(version: string): Promise<{ failed: boolean; stdout: string; stderr: string }> {
  const pretend = `Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '${version}' } })`
  const args = ['--import', `data:text/javascript,${encodeURIComponent(pretend)}`, entry, '--version']
  return new Promise(done => {
    execFile(process.execPath, args, (error, stdout, stderr) => done({ failed: error !== null, stdout, stderr }))
  })
}

test.each(['20.20.2', '25.9.0'])('reports in one sentence that Node %s is too old', async version => {
  const stderr = `instar needs Node.js 26 or newer; this is ${version}.\n`
  expect(await runOn(version)).toEqual({ failed: true, stdout: '', stderr })
})

test.each(['26.0.0', '27.0.0'])('starts on Node %s', async version => {
  expect((await runOn(version)).stderr).toBe('')
})
