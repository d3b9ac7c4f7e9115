// Breaks the next release of three real programs in three ways each. All nine releases pass their health check. The breaks were chosen
// before their results were known, so this file also records what a replay misses. A tenth release deletes a database.

import { mkdir, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { createMachines, type Machine } from '../fixtures/software/machines.js'
import { fetchPeerStatus, longPollOptions, RecipeServer } from '../fixtures/software/server.js'
import {
  gitea,
  loadRecipe,
  nodeRed,
  softwareCacheFolder,
  withAlertTemplates,
  type Software
} from '../fixtures/software/software.js'
import { visitAlertmanager } from '../fixtures/software/visits.js'

interface Break {
  /** A command that damages the folder of the release. */
  readonly damage?: string
  /** A script that takes the place of the executable, which is then called `real`. */
  readonly script?: string
  readonly options?: string
}

const options = {
  ...needs(
    'root',
    'bubblewrap',
    'caddy',
    'python3',
    'promtool',
    'network namespaces',
    'the files of .ci/fetch-software'
  ),
  timeout: 1_500_000
}

test('the replay catches three broken releases of Gitea', options, async () => {
  const rehearse = rehearserOf((await startUsed(gitea)).machine, 'gitea-1.25.5', 'gitea')
  const before = (command: string) => ({ script: `(cd "$3" && ${command}) && exec ./real "$@"` })
  const templates = 'custom/templates/repo/issue'
  const brokenTemplate = before(`mkdir -p ${templates} && echo '{{.Issue.Renamed}}' > ${templates}/view_content.tmpl`)
  const lostRows = before(
    `python3 -c "import sqlite3; sqlite3.connect('data/gitea.db').executescript('DELETE FROM issue')"`
  )
  const wrongRepositories = before(`sed -i '/^.repository.$/a ROOT = repositories' custom/conf/app.ini`)
  expect(await rehearse(brokenTemplate)).toContain('caught: GET /ann/notes/issues/<n> error')
  expect(await rehearse(lostRows)).toContain('caught: GET /api/v1/repos/ann/notes/issues emptyList')
  expect(await rehearse(wrongRepositories)).toContain('caught: GET /api/v1/repos/ann/notes/branches emptyList')
})

test('a release that deletes the database of Gitea stops before its switch', options, async () => {
  const server = await startUsed(gitea)
  const { folder, run } = server.machine
  await gitea.install('1.25.5', join(folder, 'broken'))
  await mkdir(join(folder, 'broken/steps'))
  await writeFile(join(folder, 'broken/steps/1-wipe'), '#!/bin/sh\nrm "$INSTAR_DATA"/data/gitea.db*\n', { mode: 0o755 })
  await expect(run('instar release ./broken --migrations steps')).rejects.toThrow(/\d+ rows before, 0 after/)
  const { running, count } = await server.status()
  expect(running.version).toBe(1)
  expect(count?.losses).toContainEqual({ kind: 'rows', name: 'issue', before: 2, after: 0 })
  await server.expectIntact('1.25.4')
})

test('the replay catches two of three broken releases of Node-RED', options, async () => {
  const rehearse = rehearserOf((await startUsed(nodeRed)).machine, 'node-red-5.0.7', nodeRed.main)
  const lostScript = { damage: 'rm node_modules/@node-red/editor-client/public/red/red.min.js' }
  const wrongFlowFile = { damage: `sed -i '1a process.argv.push("other-flows.json");' ${nodeRed.main}` }
  const lostNodes = { damage: 'rm -r node_modules/@node-red/nodes/core/network' }
  expect(await rehearse(lostScript)).toContain('caught: GET / missingAsset')
  expect(await rehearse(wrongFlowFile)).toContain('caught: GET /flows emptyList')
  // This break is missed, because the list of nodes only gets shorter. The good release changes the key map too.
  expect(await rehearse(lostNodes)).toEqual(['named: GET /red/keymap.json field'])
})

test('the replay catches two of three broken releases of Alertmanager', options, async () => {
  const rehearse = rehearserOf(await startAlertmanager(), 'alertmanager-0.28.1', 'prometheus-alertmanager')
  const wrongStorage = { script: 'exec ./real "$1" "$2/new" "$3" "$4"' }
  const sampleSettings = {
    damage: `echo '${settingsOf('example')}' > sample.yml`,
    script: 'shift; exec ./real --config.file=sample.yml "$@"'
  }
  const wrongPrefix = { script: 'exec ./real "$@" --web.route-prefix=/alerts', options: '--ready /alerts/-/ready' }
  expect(await rehearse(wrongStorage)).toContain('caught: GET /api/v2/silences emptyList')
  // This break is missed, because only values change. The good release drops the API v1 too.
  expect((await rehearse(sampleSettings)).sort()).toEqual([
    'named: GET /api/v1/alerts routeGone',
    'named: GET /api/v1/status routeGone'
  ])
  // The route that the difference names can change from run to run.
  expect(await rehearse(wrongPrefix)).toContainEqual(expect.stringMatching(/^caught: .* mostRoutesGone$/))
})

/** Returns a function that publishes a broken release, and returns the differences of its replay. The first release keeps running. */
function rehearserOf(machine: Machine, release: string, main: string) {
  const folder = join(machine.folder, 'broken')
  let version = 1
  return async ({ damage = 'true', script, options = '' }: Break) => {
    await machine.run(`rm -rf broken && cp -a ${softwareCacheFolder}/${release} broken && (cd broken && ${damage})`)
    if (script !== undefined) {
      await rename(join(folder, main), join(folder, 'real'))
      await writeFile(join(folder, main), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
    }
    const repair = version > 1 ? `--supersedes ${version}` : ''
    await machine.run(`instar release ./broken --schedule manual --no-wait ${repair} ${options}`)
    await expect.poll(async () => (await fetchPeerStatus(machine)).replay?.version, longPollOptions).toBe(++version)
    const { reads, differences } = (await fetchPeerStatus(machine)).replay!
    const found = differences.map(each => `${each.isCaught ? 'caught' : 'named'}: ${each.route} ${each.kind}`)
    expect(reads).toBeGreaterThan(5)
    return found
  }
}

async function startUsed(software: Software): Promise<RecipeServer> {
  const { client, servers } = await createMachines()
  const server = new RecipeServer(servers[0], software)
  await server.useByHand()
  await server.machine.run(server.command('network create'))
  await server.start(server.command('peer start'))
  await server.logIn(client)
  await server.user.browse?.()
  return server
}

function settingsOf(receiver: string): string {
  return `{ route: { receiver: ${receiver} }, receivers: [{ name: ${receiver} }] }`
}

async function startAlertmanager(): Promise<Machine> {
  const [machine] = (await createMachines()).servers
  const { folder, run } = machine
  const { commands, install } = loadRecipe('alertmanager')
  await install('0.25.0', join(folder, 'alertmanager-0.25.0'))
  await mkdir(join(folder, 'data'))
  await writeFile(join(folder, 'data/alertmanager.yml'), settingsOf('on-call'))
  await run(commands[0]!.replace('/var/lib/alertmanager', 'data'))
  onTestFinished(async () => {
    await run('instar peer stop || true')
  })
  const startAndVisit = async () => {
    await run(`'${withAlertTemplates.join("' '")}' ${commands[1]}`, ['Press Ctrl-C…'])
    await expect.poll(() => fetchPeerStatus(machine), longPollOptions).toMatchObject({ served: [1, 1] })
    await visitAlertmanager(run, 'http://127.0.0.1:9093')
  }
  await startAndVisit()
  // Alertmanager writes its silences only every 15 minutes, and when it stops. Until then, the rehearsal's copy lacks them.
  await run('instar peer stop')
  await startAndVisit()
  return machine
}
