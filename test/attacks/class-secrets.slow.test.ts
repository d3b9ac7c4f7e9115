// What a class can read, and what its callers can learn. The peers run in the test's process, and only their hosts are real processes.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, stat } from 'node:fs/promises'
import { connect } from '@instar/client'
import { expect, onTestFinished, test, vi } from 'vitest'
import { type InProcessPeer, startInProcessPeer } from '../fixtures/in-process-peer.js'
import { fixtureModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace } from '../fixtures/releases.js'

const untilServes = (peer: InProcessPeer) => peer.until('serves', ({ served }) => served !== undefined)

test('a class reads no secret unless its operator gives up the sandbox', needs('bubblewrap'), async () => {
  const author = await AuthorWorkspace.with({ 'project/marker': 'the next release' })
  await author.succeed(`network create --no-passphrase --class ${fixtureModule('meddler')}`)
  // This process stands for a running `instar release`, whose environment holds a passphrase.
  const command = spawn('/bin/cat', { env: { INSTAR_PASSPHRASE: 'only for this test' } })
  onTestFinished(() => void command.kill())
  await once(command, 'spawn')
  const files = ['keys', 'project/marker', 'peer-1/identity.key', 'peer-1/control.auth', 'peer-1/store/CURRENT']
  const paths = [...files.map(each => author.path(each)), `/proc/${command.pid}/environ`]
  async function listVisiblePaths(settings: string[]): Promise<string[]> {
    const peer = await startInProcessPeer(author, 'peer-1', { settings })
    await untilServes(peer)
    const look = (path: string) => peer.control.call({ method: 'look', args: [path], timeoutMs: 120_000 })
    const seen = await Promise.all(paths.map(look)).finally(peer.stop)
    return paths.filter((_, i) => seen[i]?.result !== 'refused: ENOENT')
  }
  expect(await listVisiblePaths([])).toEqual([])

  vi.stubEnv('PATH', author.path('no-tools'))
  await expect(listVisiblePaths([]).finally(() => vi.unstubAllEnvs())).rejects.toThrow('has had a sandbox')
  expect(await listVisiblePaths(['sandbox=false'])).toEqual(paths)
})

test('only a token calls a class in a private network, within its scope, and no caller or log gets a secret', async () => {
  const password = 'correct-horse-battery'
  const author = await AuthorWorkspace.with({})
  await author.succeed(`network create --no-passphrase --private --class ${fixtureModule('mailer')}`)
  const peer = await startInProcessPeer(author, 'peer-1')
  await peer.control.changeConfig({ set: { SMTP_URL: `smtp://mail:${password}@server` } })
  await untilServes(peer)
  async function connectWith(ticket: string) {
    const client = await connect({ ticket: ticket.trim(), timeouts: { callMs: 120_000 } })
    onTestFinished(() => client.close())
    return (method: string) => client.call(peer.id, { method, args: [] }).catch((thrown: unknown) => thrown)
  }
  const stranger = await connectWith(await peer.control.ticket())
  expect(await stranger('send')).toMatchObject({ code: 'NotAdmitted' })
  const reader = await connectWith(await author.succeed('service token create reader --scope read --ticket --yes'))
  expect(await reader('send')).toMatchObject({ code: 'NotAdmitted' })
  const invitation = (await author.succeed('invite --class none')).trim()
  const member = await startInProcessPeer(author, 'member', { ticket: invitation })
  await member.until('knows the first peer', ({ peerCounts, joined }) => joined && peerCounts.admitted === 1)
  const send = { peer: peer.id, version: 1, class: 'Mailer', method: 'send', args: [], timeoutMs: 120_000 }
  await expect(member.control.call(send)).rejects.toThrow('no release declares')
  expect((await peer.control.call(send)).result).toMatchObject({ count: 1 })

  const { message, detail } = (await reader('leak')) as Error & { detail: unknown }
  expect(message).toContain('cannot reach [SMTP_URL]')
  expect(JSON.stringify([message, detail])).not.toMatch(/\.(ts|m?js):\d/)
  const readLog = () => readFile(author.path('peer-1/log'), 'utf8')
  await expect.poll(readLog, { timeout: 120_000, interval: 200 }).toContain('connecting with')
  const { control } = peer
  const shown = [await readLog(), await control.config(), await control.status(), await control.why()]
  expect(JSON.stringify(shown)).not.toContain(password)
  expect((await stat(author.path('peer-1/service-config.json'))).mode & 0o777).toBe(0o600)
})
