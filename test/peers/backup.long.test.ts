import { readFile, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { add, backUp, backupFile, read, restore, start, startDiary } from './backup.js'

test.each(['managed', 'program'])('a backup fails no call, and replaces a lost disk (%s)', async kind => {
  const peer = await startDiary(kind)
  const { id } = peer
  await symlink('elsewhere', backupFile())
  await expect(backUp(peer)).rejects.toThrow('is a link')
  await rm(backupFile())
  let written = 'first '
  await add(peer, written)
  const ended = new AbortController()
  const write = async () => {
    for (let i = 0; !ended.signal.aborted; i++) {
      await add(peer, `${i} `)
      written += `${i} `
      await pauseBetweenCalls()
    }
  }
  await Promise.all([write(), backUp(peer).finally(() => ended.abort())])
  await add(peer, 'later')
  expect(await read(peer)).toBe(`${written}later`)
  expect(await peer.status()).toMatchObject({ problems: [], host: { restarts: 0 } })
  await expect(restore(peer)).rejects.toThrow('is in use')

  await peer.stop()
  await rm(peer.dataDirectory, { recursive: true })
  await restore(peer)
  await start(peer)
  const restored = await read(peer)
  expect(restored).toMatch(/^first 0 /)
  expect(written.slice(0, restored.length)).toBe(restored)
  expect(await peer.status()).toMatchObject({ peer: id, problems: [] })
})

test('a restore brings back no consent that the operator has withdrawn since the backup', async () => {
  const peer = await startDiary('managed')
  const restart = async (...settings: string[]) => {
    await peer.stop()
    await peer.start({ words: settings.flatMap(each => ['--set', each]) })
  }
  await restart('shareOutput=true', 'public=true', 'sandbox=false')
  await backUp(peer)
  await restart('shareOutput=', 'public=false', 'sandbox=', 'archive=true')
  await peer.stop()
  await restore(peer)
  const config = await readFile(join(peer.dataDirectory, 'config.json'), 'utf8')
  expect(JSON.parse(config)).toMatchObject({ public: false, allowPrograms: true, archive: true })
  expect(config).not.toMatch(/shareOutput|sandbox/)
})
