import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { command, files } from './release-folders.js'

test('a program is adopted, released, repaired and reverted without a module or a host', async () => {
  const author = await AuthorWorkspace.with(files)
  expect(await author.fail(2, `network create --no-passphrase --program . ${command}`)).toContain('would be published')
  const [peer] = await author.start(`--program one --adopt data --ready / ${command}`, 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await fetchJson(peer, '/')).toBe('one adopted')
  // The peer records each host in this folder.
  const lastHostMs = async () => (await stat(join(peer.dataDirectory, 'hosts'))).mtimeMs
  const startedMs = await lastHostMs()

  expect(await author.fail(2, `release data ${quickReleaseOptions}`)).toContain('including the adopted data')
  expect(await author.fail(1, `release broken ${quickReleaseOptions}`)).toContain('Version 2 failed at peer')
  // No new code runs before the switch, so the probation does not apply.
  expect(await author.succeed('release two --yes --stable 0s --probation 1h')).not.toMatch(
    /probation|being watched|test process/
  )
  expect(await fetchJson(peer, '/')).toBe('two adopted')
  await author.succeed('proposal show 3 two')
  await author.fail(1, 'proposal show 3 one')
  expect(await author.fail(2, `release one ${quickReleaseOptions}`)).toContain('is the code of version 1')

  await author.succeed(`release three --back exact ${quickReleaseOptions}`)
  await fetchJson(peer, '/break')
  await peer.until('keeps crashing', ({ host }) => host.crashLoop !== undefined)
  await rm(author.path('two'), { recursive: true })
  await author.succeed(`revert ${quickReleaseOptions}`)
  expect(await fetchJson(peer, '/')).toBe('two adopted')
  expect(await lastHostMs()).toBe(startedMs)
})
