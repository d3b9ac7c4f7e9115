import { runCliCaptured } from '@instar/cli'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { backUp, restore, start, startDiary } from '../peers/backup.js'

test("an operator's no refuses approvals, and outlasts a signed resume and the restore of an older backup", async () => {
  const peer = await startDiary('managed')
  const instar = (line: string) => runCliCaptured([...line.split(' '), '--data', peer.dataDirectory])
  const reaches = (phase: string) => peer.until(`is ${phase}`, ({ versions }) => versions.at(-1)?.phase === phase)
  async function expectHeld(): Promise<void> {
    await peer.until('waits for its operator', ({ versions }) => /on hold/.test(versions.at(-1)?.reason ?? ''))
    expect((await peer.status()).running.version).toBe(1)
  }
  await backUp(peer)
  await instar('peer policy highest-version 1')
  await network.upgrade(peer, { modules: [fixtureModule('diary/managed-fragile')], back: 'copy', stable: '1h' })
  const refused = await instar('peer approve 2')
  expect([refused.code, refused.err]).toEqual([2, expect.stringContaining('`instar peer policy highest-version 2`')])

  await instar('peer policy highest-version 2')
  await reaches('trial')
  expect(await instar('halt --local 2 --yes')).toMatchObject({ code: 0 })
  await reaches('rolledBack')
  const signing = `--yes --wait 0s --keys ${network.keysDirectory} --out ${network.directory}/resume.json`
  expect(await instar(`resume 2 ${signing}`)).toMatchObject({ code: 0 })
  await expectHeld()

  await peer.stop()
  await restore(peer)
  await start(peer)
  await peer.until('holds version 2', ({ versions }) => versions.at(-1)?.held === true)
  expect(await peer.control.policy()).toContainEqual({ rule: 'highestVersion', value: 2, from: 'operator' })
})
