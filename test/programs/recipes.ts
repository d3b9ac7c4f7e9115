// Follows the recipes of docs/start/ on two machines, while a third machine uses the software through its own client.

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test, type TestOptions } from 'vitest'
import { fetchMetrics } from '../fixtures/metrics.js'
import { createMachines } from '../fixtures/software/machines.js'
import { longPollOptions, RecipeServer } from '../fixtures/software/server.js'
import { gitea, standInSoftware, valkey, type Software } from '../fixtures/software/software.js'
import { expectReplayed } from '../fixtures/software/visits.js'

type Servers = readonly [RecipeServer, RecipeServer]

/** Declares a test of the recipe for each of these programs. */
export function testRecipes(programs: readonly Software[], options: TestOptions): void {
  test.for(programs)(
    '$name keeps its data through adoption, a release, broken releases, a freeze, gc and a restart',
    { ...options, timeout: 1_500_000 },
    async software => {
      const servers = await adopt(software)
      for (const step of [releaseNext, releaseUnstartable, failTrial, freeze, cleanAndRestart]) {
        await step(servers, software)
        await Promise.all(servers.map(server => server.expectIntact(software.versions[1])))
      }
    }
  )
}

async function adopt(software: Software): Promise<Servers> {
  const { client, servers: machines } = await createMachines()
  const [one, two] = [new RecipeServer(machines[0], software), new RecipeServer(machines[1], software)]
  await Promise.all([one.useByHand(), two.useByHand()])
  await one.machine.run(`${one.command('network create')} && ${one.command('service config --set')}`)
  await one.start(one.command('peer start'))
  const invite = gitea.commands.find(each => /^instar (invite|ticket) /.test(each))!
  const file = /< (\S+)/.exec(two.command('join'))![1]!
  await one.machine.run(invite.replace(/> \S+/, `> ${two.machine.folder}/${file}`))
  await two.start(two.command('join'))
  await two.machine.run(two.command('service config --set'))
  for (const server of [one, two]) {
    await server.logIn(client)
    await server.expectIntact(software.versions[0])
    await software.checkStranger(client, server.machine.address)
  }
  return [one, two]
}

const nextFolder = ([{ machine }]: Servers, { name, versions }: Software) =>
  join(machine.folder, `${name}-${versions[1]}`)
const release = ([one]: Servers, stable: string) =>
  one.machine.run(`${one.command('release')} --yes --stable ${stable}`)

async function releaseNext(servers: Servers, software: Software): Promise<void> {
  await software.install(software.versions[1], nextFolder(servers, software))
  for (const server of servers) await server.user.browse?.()
  const released = new AbortController()
  const writing = servers.map(server => server.keepWriting(released.signal))
  await release(servers, '3s').finally(() => released.abort())
  // The switch may close one open TCP connection. No HTTP request fails.
  for (const errors of await Promise.all(writing)) expect(errors.slice(software === valkey ? 1 : 0)).toEqual([])
  if (software.readsMin !== undefined)
    for (const server of servers) await expectReplayed(() => server.status(), 2, software.readsMin)
}

async function releaseUnstartable(servers: Servers, software: Software): Promise<void> {
  const [{ machine }] = servers
  const main = join(nextFolder(servers, software), software.main)
  await machine.run(`cp ${main} intact`)
  await writeFile(main, '#!/usr/bin/env node\nconsole.log("a setting is unknown\\ngiving up"); process.exitCode = 1')
  await expect(release(servers, '3s')).rejects.toThrow('ended before it was ready')
  const explanations = await Promise.all(servers.map(server => server.machine.run('instar why')))
  expect(explanations.join()).toContain('  a setting is unknown\n  giving up')
  await machine.run(`cp intact ${main}`)
}

/** Publishes a release that acknowledges one write and then hangs. It gets no more calls, so only the default probe can notice the hang. */
async function failTrial(servers: Servers, software: Software): Promise<void> {
  await writeFile(join(nextFolder(servers, software), 'NEWS'), 'This release will hang.')
  const outcome = release(servers, '1h').catch(String)
  const running = () => Promise.all(servers.map(async server => (await server.status()).running.version))
  await expect.poll(running, longPollOptions).toContain(4)
  const first = servers[(await running()).indexOf(4)]!
  await first.user.write('written-on-trial')
  await first.freeze()
  expect(await outcome).toMatch(/ended with code.*it missed \d+ probes/s)
  await expect.poll(running, longPollOptions).toEqual([2, 2])
  await expect
    .poll(async () => (await first.status()).setAside, longPollOptions)
    .toContainEqual(expect.objectContaining({ version: 4, isComplete: true }))
}

async function freeze(servers: Servers, software: Software): Promise<void> {
  const freezing = servers.map(async server => {
    // Shorten the timeout for the stand-in. Only the real software is tested with the default of one minute.
    if (software === standInSoftware) await server.restart({ programSilenceMs: 15_000 })
    await server.write()
    await server.freeze()
    const problems = async () => (await server.status()).problems.join()
    await expect.poll(problems, longPollOptions).toContain('The program of version 2 is not ready')
    expect(await fetchMetrics({ dataDirectory: join(server.machine.folder, '.instar') })).toMatch(
      /^instar_service_up 0$/m
    )
    await expect.poll(problems, longPollOptions).not.toContain('The program of version 2 is not ready')
  })
  await Promise.all(freezing)
}

async function cleanAndRestart(servers: Servers): Promise<void> {
  const cleaning = servers.map(async server => {
    const oldStates = () => server.machine.run('instar peer gc --dry-run')
    expect(await oldStates()).toContain('state of version 1')
    // The peer's periodic cleanup may run between these two commands, so check only the final result, and not their output.
    await server.machine.run('instar peer policy old-states 0s 0B && instar peer gc')
    expect(await oldStates()).not.toContain('state of version 1')
    await server.restart()
    await server.write()
    return (await server.status()).setAside ?? []
  })
  const trials = (await Promise.all(cleaning)).flat().filter(({ version }) => version === 4)
  expect(trials).toHaveLength(1)
  await servers[0].machine.run(`grep --recursive --quiet written-on-trial ${trials[0]!.path}`)
}
