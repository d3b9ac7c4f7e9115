// How the driver of programs protects data in a switch. It runs inside the test's process, without a peer.

import { readFile, rename, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { dataFolderOf } from '@instar/driver/files'
import { listSetAsideData } from '@instar/simulator-runtime/peer'
import { expect, it } from 'vitest'
import { createTemporaryFolder } from '../../packages/program/test/files/folders.js'
import { resultsAtCountSeven, setUpDriverTest, switchThroughPlans } from './contract.js'
import { driversUnderTest } from './subjects.js'

const { plans, start, atSeven } = setUpDriverTest(driversUnderTest.find(each => each.name === 'programs')!)

it('sets all folders of a failed switch aside, also after a kill (R24)', async () => {
  const [service, killed] = [await atSeven(), createTemporaryFolder(tmpdir())]
  // The migration copies the peer's files as a kill would leave them.
  const script = `echo 8 | tee {data}/n > {copy}/n; cp -a ${service.paths.state} ${service.paths.volumes} ${killed}; exit 1`
  const steps = plans.broken.steps.map(step => ({
    ...step,
    program: { ...step.program!, migrate: ['sh', '-c', script] }
  }))
  expect(await service.driver.switchTo({ ...plans.broken, steps })).toMatchObject({ ok: false, restored: true })
  const restarted = start(killed)
  await switchThroughPlans(restarted, plans.upgrade)
  expect([await service.add(0), await restarted.add(0)]).toEqual([resultsAtCountSeven[1], resultsAtCountSeven[2]])
  const stores = [service, restarted].flatMap(({ paths }) => [paths.state, join(paths.volumes, 'copy')])
  const counts = () =>
    Promise.all(stores.flatMap(listSetAsideData).map(({ path }) => readFile(join(path, 'n'), 'utf8')))
  await expect.poll(counts, { timeout: 30_000 }).toEqual(Array(4).fill('8\n'))
})

it('does not stop the running program for a release that could not start (R27)', async () => {
  const { driver, add, processes } = await atSeven()
  const before = processes()
  const { object } = plans.upgrade
  const plan = { ...plans.upgrade, object: { ...object, program: { ...object.program!, config: ['UNSET'] } } }
  expect(await driver.switchTo(plan)).toMatchObject({ ok: false, error: { code: 'ConfigNeeded' } })
  expect([await add(0), processes()]).toEqual([resultsAtCountSeven[1], before])
})

it('does not start while the data folder is missing, or is a link', async () => {
  const service = await atSeven()
  const data = dataFolderOf(service.paths.state)
  const refusal = { ok: false, error: { code: 'StateDamaged' } }
  await service.driver.stopService('the test moves the data')
  await rename(data, `${data}-away`)
  expect(await service.driver.switchTo(plans.first)).toMatchObject(refusal)
  await symlink(`${data}-away`, data)
  expect(await service.driver.switchTo(plans.first)).toMatchObject(refusal)
  await rm(data)
  await rename(`${data}-away`, data)
  await switchThroughPlans(service, plans.first)
  expect(await service.add(0)).toEqual(resultsAtCountSeven[1])
})
