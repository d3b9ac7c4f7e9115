import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { onTestFinished } from 'vitest'
import { Terminal } from '../fixtures/terminal.js'

export const repositoryRoot = join(import.meta.dirname, '../..')

/** Starts Node, and makes it report version 20. */
export const node20Command = `node --import "data:text/javascript,Object.defineProperty(process.versions,'node',{value:'20.0.0'})"`

/** Opens a terminal in an empty folder. `requests` collects the requests of npm for `@instar/…` packages. */
export async function openTerminal(): Promise<{ terminal: Terminal; folder: string; requests: readonly unknown[] }> {
  const requests: unknown[] = []
  const registry = createServer((request, response) => {
    requests.push(request.url)
    response.writeHead(404).end()
  })
  await once(registry.listen(0, '127.0.0.1'), 'listening')
  const address = `http://127.0.0.1:${(registry.address() as AddressInfo).port}/`
  const folder = await mkdtemp(join(tmpdir(), 'instar-first-'))
  const terminal = new Terminal(folder, {
    ...process.env,
    PATH: process.env['PATH']
      ?.split(delimiter)
      .filter(each => !each.includes('node_modules'))
      .join(delimiter),
    CLONE: repositoryRoot,
    GIT_AUTHOR_NAME: 'Ada',
    GIT_AUTHOR_EMAIL: 'ada@example.org',
    GIT_COMMITTER_NAME: 'Ada',
    GIT_COMMITTER_EMAIL: 'ada@example.org',
    // `instar dev` is killed when the terminal closes, and cannot delete its temporary folder. So keep that folder inside the test's folder.
    TMPDIR: folder,
    'npm_config_@instar:registry': address,
    npm_config_prefer_offline: 'true',
    npm_config_audit: 'false',
    npm_config_update_notifier: 'false'
  })
  onTestFinished(async () => {
    await terminal.close()
    registry.close()
    await rm(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  await terminal.run('npm config get @instar:registry', [address])
  return { terminal, folder, requests }
}
