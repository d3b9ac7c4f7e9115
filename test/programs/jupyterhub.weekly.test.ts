// Follows docs/start/jupyterhub.md as an ordinary user, and checks the hub's users through its REST API.

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { startPostgresql } from '../fixtures/postgresql-server.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { expectReplayed, visitJupyterHub } from '../fixtures/software/visits.js'
import { extractShownCommands, Terminal } from '../fixtures/terminal.js'

const root = join(import.meta.dirname, '../..')
const page = readFileSync(join(root, 'docs/start/jupyterhub.md'), 'utf8')
const script = /^#!\/bin\/sh[^`]+/m.exec(page)![0]
/** `AuthorWorkspace` splits a line at spaces, so tabs replace the spaces inside quotes. */
const command = (words: string): string =>
  extractShownCommands(page)
    .find(each => each.command.includes(words))!
    .command.replace('instar ', '')
    .replace('/var/lib/', '')
    .replace(/'(.*)'/, (_, quoted: string) => quoted.replaceAll(' ', '\t'))
/** Python starts twice in the pause, which takes long on a busy machine. */
const release = `${command('release')} --needs pause=5m ${quickReleaseOptions}`
const token = 'the-token-of-the-test'

test(
  'JupyterHub keeps its users through a release that migrates and fails, a good release, and a backup',
  { ...needs('PostgreSQL', 'the files of .ci/fetch-software'), timeout: 3_600_000 },
  async () => {
    const server = await startPostgresql()
    const author = await prepare()
    await author.succeed(command('network create').replace('create', 'create --no-passphrase'))
    const peer = author.network.addPeer('hub')
    const startOn = async (database: string) => {
      await writeFile(author.path('database.txt'), `own:${server.create(database)}\n`)
      await author.succeedAsOrdinaryUser(command('service config'))
      await startAsOrdinaryUser(peer, { words: ['--http', '0', '--http-public'] })
      await peer.until('serves', ({ host }) => host.isIdle === true, 300_000)
    }
    const api = (path: string, method = 'GET') =>
      fetch(new URL(`/hub/api/${path}`, peer.httpUrl), { method, headers: { authorization: `token ${token}` } })
    const hub = async () => {
      const answer = await api('users')
      const users = (await answer.json()) as Array<{ name: string }>
      return [answer.headers.get('x-jupyterhub-version'), ...users.map(each => each.name)]
    }
    await startOn('hub')
    await api('users/ada', 'POST')
    expect(await hub()).toEqual(['4.1.6', 'ada'])

    const start = author.path('jupyterhub-5.4.6/start')
    // This release passes its rehearsal, migrates the real database, and then does not start.
    await writeFile(start, `#!/bin/sh\n[ "$INSTAR_REHEARSAL$3" ] || exit 1\n${script}`)
    expect(await author.fail(1, release)).toContain('Version 2 failed')
    await api('users/bob', 'POST')
    expect(await hub()).toEqual(['4.1.6', 'ada', 'bob'])
    const newColumn = 'managed_by_auth'
    const dump = (await peer.status()).setAside!.find(each => each.path.endsWith('.dump'))!
    expect(server.textOfDump(dump.path)).toContain(newColumn)
    expect(server.contents('hub')).not.toContain(newColumn)

    await writeFile(start, script)
    const terminal = new Terminal(author.path('.'), process.env)
    await visitJupyterHub(line => terminal.run(line), new URL('/', peer.httpUrl).origin, token)
    await author.succeed(release)
    await peer.until('has committed', ({ floor }) => floor === 3)
    // A replay has a time limit, so a busy machine sends only a part of the sample.
    await expectReplayed(() => peer.status(), 3, 5)
    expect((await peer.status()).replay?.sampled).toBeGreaterThanOrEqual(10)
    await api('users/cy', 'POST')
    expect(await hub()).toEqual(['5.4.6', 'ada', 'bob', 'cy'])

    await author.succeed(command('peer backup'))
    await peer.stop()
    for (const lost of [peer.dataDirectory, author.path('jupyterhub')]) await rm(lost, { recursive: true })
    await author.succeedAsOrdinaryUser(`${command('peer restore')} --yes`)
    await startOn('empty')
    expect(await hub()).toEqual(['5.4.6', 'ada', 'bob', 'cy'])
  }
)

async function prepare(): Promise<AuthorWorkspace> {
  const author = await AuthorWorkspace.with({
    'jupyterhub/jupyterhub_config.py': `
c.JupyterHub.authenticator_class = 'dummy'
c.JupyterHub.hub_port = ${await reserveFreePort()}
c.ConfigurableHTTPProxy.api_url = 'http://127.0.0.1:${await reserveFreePort()}'
c.JupyterHub.services = [{'name': 'test', 'api_token': '${token}'}]
scopes = ['admin:users', 'admin:groups', 'list:services', 'read:services', 'read:hub', 'read:tokens', 'proxy']
c.JupyterHub.load_roles = [{'name': 'test', 'services': ['test'], 'scopes': scopes}]`
  })
  for (const name of ['jupyterhub-4.1.6', 'jupyterhub-5.4.6']) {
    execFileSync('cp', ['-a', join(root, '.cache/software', name), author.path(name)])
    await writeFile(author.path(`${name}/start`), script, { mode: 0o755 })
  }
  return author
}
