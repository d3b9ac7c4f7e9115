import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, expect, test } from 'vitest'
import { mailerV2 } from '../fixtures/mailer-v2.js'
import { mailer } from '../fixtures/mailer.js'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
let peer: LocalPeer
afterEach(() => network.stop())

const password = 'correct-horse-battery'
const urlOf = (server: string): string => `smtp://mail:${password}@${server}`
const config = (words: string[], input?: string) =>
  runInstar(['service', 'config', ...words, '--data', peer.dataDirectory], {}, input)
const reports = (words: string) => peer.until(words, ({ problems }) => problems.some(each => each.includes(words)))

test('a service waits for its secret, gets a new one without a failed call, and does not show it', async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('mailer')] })
  peer = network.addPeer('one')
  await peer.start()
  await reports('SMTP_URL is not set for Mailer version 1')
  expect((await config(['--set', 'SMTP_URL'], `${urlOf('old')}\n`)).out).toBe(
    'Stored SMTP_URL. The service uses the new configuration.\n'
  )

  const client = await network.client()
  const object = client.object(mailer, peer.id, { version: 1, deadlineMs: 60_000 })
  const answers = [await object.send()]
  const changed = peer.control.changeConfig({ set: { SMTP_URL: urlOf('new') } })
  while (answers.at(-1)?.server === 'old') answers.push(await object.send())
  expect(await changed).toEqual({ names: ['SMTP_URL'] })
  expect(answers.at(-1)).toEqual({ count: answers.length, server: 'new' })
  expect(client.counters.retries).toBe(0)

  await expect(peer.control.changeConfig({ set: { SMTP_URL: password } })).rejects.toThrow(
    /SMTP_URL is not valid.*ask its author/
  )
  await expect(peer.control.changeConfig({ unset: ['SMTP_URL'] })).rejects.toThrow('SMTP_URL is not set')
  await expect(object.leak()).rejects.toThrow('cannot reach [SMTP_URL]')

  expect((await config(['--set', 'SMPT_URL'], 'misspelled')).out).toContain(
    'Stored SMPT_URL. The running version does not mention SMPT_URL.'
  )

  const shown = JSON.stringify([await peer.status(), await peer.control.why(), peer.output])
  expect(shown).toContain('[SMTP_URL]')
  expect(shown).not.toContain(password)
  await peer.stop()
  expect(await filesWith('connecting with')).toContain('log')
  expect(await filesWith(password)).toEqual(['service-config.json'])
  expect((await stat(join(peer.dataDirectory, 'service-config.json'))).mode & 0o777).toBe(0o600)
})

test('a new version waits for its configuration value while the old one serves, also after a restart', async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('mailer')] })
  peer = network.addPeer('one')
  expect((await config(['--file', '-'], `# mail\nSMTP_URL="${urlOf('old')}"\nRETRIES=5\n`)).code).toBe(0)
  await peer.start()
  await network.upgrade(peer, { modules: [fixtureModule('mailer-v2')], schedule: 'manual' })
  await reports('Version 2 waits for its configuration: SENDER is not set')
  await config(['--set', 'SENDER'], 'no address')
  await reports('Version 2 waits for its configuration: SENDER is not valid')
  await config(['--set', 'SENDER'], 'ada@example.org')
  await peer.until('serves version 2', ({ served }) => served?.[1] === 2)

  // Stop the peer first, because a running peer would refuse to unset a value that version 2 needs.
  await peer.stop()
  await config(['--remove', 'SENDER'])
  await peer.start()
  await reports('Version 2 waits for its configuration: SENDER is not set')
  const client = await network.client()
  expect(await client.object(mailer, peer.id, { version: 1, deadlineMs: 60_000 }).send()).toEqual({
    count: 1,
    server: 'old'
  })

  await config(['--set', 'SENDER'], 'ben@example.org')
  await peer.control.approve(2)
  await peer.until('runs version 2', ({ running }) => running.version === 2)
  expect(await client.object(mailerV2, peer.id, { version: 2 }).sender()).toBe('ben@example.org')
  expect((await config([])).out).toBe('RETRIES\nSENDER\nSMTP_URL\n')
})

async function filesWith(text: string): Promise<string[]> {
  const found: string[] = []
  for (const entry of await readdir(peer.dataDirectory, { recursive: true, withFileTypes: true }))
    if (entry.isFile() && (await readFile(join(entry.parentPath, entry.name))).includes(text)) found.push(entry.name)
  return found
}
