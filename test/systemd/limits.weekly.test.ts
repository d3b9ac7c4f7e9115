// Proves that the kernel enforces the limits of a compose file under the real unit. The steps share one slow machine, so they form one test.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createBusyboxLayer, writeImage } from '../fixtures/images.js'
import { bootVirtualMachine, needsVirtualMachine, type RootShell } from '../fixtures/lab/virtual-machine.js'
import { run } from '../releases/home.js'
import { clone } from '../releases/installation.js'

const tasksMax = 700
const files = {
  'www/cgi-bin/sh': '#!/bin/sh\nprintf "content-type: text/plain\\r\\n\\r\\n"; head -c "$CONTENT_LENGTH" | sh 2>&1',
  'bin/allocate': '#!/bin/sh\n{ dd if=/dev/zero of=/dev/null bs=$1 count=1; } 2> /dev/null; echo $?',
  // A shell ends at its first failed fork.
  'bin/leak': '#!/bin/sh\nexec > /dev/null 2>&1; for i in $(seq 1000); do sleep $1 & done',
  'bin/limit': '#!/bin/sh\ncat "/sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)/$1"',
  // This step fails the release unless it is limited and hardened, both in the rehearsal and in the switch.
  'steps/1-probe': '#!/bin/sh\n[ $(allocate 200M) = 137 ] && ! touch /x'
}
const compose = `
services:
  app:
    image: ./app.tar
    ports: ['80']
    networks: [default, back]
    mem_limit: 32m
    pids_limit: 20
    cpus: 0.2
    read_only: true
    cap_drop: [ALL]
    healthcheck: { test: 'cmp /proc/1/cgroup /proc/self/cgroup' }
  db:
    image: ./app.tar
    networks: [back]
    deploy: { resources: { limits: { memory: 64M } } }
  free: { image: ./app.tar }
networks: { back: { internal: true } }`

test(
  'the unit enforces the limits of a compose file, and a release that leaks processes leaves the peer enough to roll it back (R27)',
  // QEMU takes over twice as long while other test files share the cores. Each wait in the guest has its own timeout.
  { ...needsVirtualMachine('docker-compose'), timeout: 7_200_000 },
  async () => {
    const sh = await bootVirtualMachine(addFiles)
    for (const step of [install, exceedLimits, leakInTrial, crashPeer, exceedOperatorLimit]) {
      console.log(`${new Date().toISOString()} ${step.name}`)
      await step(sh).catch(async (thrown: unknown) => {
        console.log(
          await sh('journalctl -u instar -o cat -n 60; systemd-cgls -u instar.service; instar status || true')
        )
        throw thrown
      })
    }
  }
)

async function addFiles(root: string): Promise<void> {
  const cwd = join(root, 'root')
  const script = `import { packServer } from ${JSON.stringify(join(clone, 'scripts/pack-server.mjs'))}
    packServer(process.cwd(), [])`
  await run(process.execPath, ['--input-type=module', '--eval', script], { cwd })
  await run('sh', ['-ec', 'tar -xf *.tgz; rm *.tgz; cp "$(command -v docker-compose)" ../usr/bin'], { cwd })
  await writeImage(join(cwd, 'app.tar'), {
    layers: [createBusyboxLayer(), files],
    config: { Cmd: ['httpd', '-f', '-h', '/www'], ExposedPorts: { '80/tcp': {} } }
  })
  writeFileSync(join(cwd, 'compose.yaml'), compose)
  writeFileSync(join(root, 'etc/systemd/system.conf'), `[Manager]\nDefaultTasksMax=${tasksMax}\n`)
}

const unit = '/sys/fs/cgroup/system.slice/instar.service'
/** Each of these returns a script for the machine. */
const inApp = (script: string) => `curl -fsS -m 60 127.0.0.1:8080/cgi-bin/sh --data-binary '${script}'`
const inNeighbour = (name: string, script: string) => inApp(`wget -qO- ${name}/cgi-bin/sh --post-data="${script}"`)
const until = (script: string) => `until { ${script}; } > /dev/null 2>&1; do [ $SECONDS -lt 180 ]; sleep 1; done`
const untilPhase = (phase: string) => until(`grep '"version":2,.*"phase":"${phase}"' /var/lib/instar/log`)

async function install(sh: RootShell): Promise<void> {
  await sh(
    'instar/bin/instar network create --install --no-passphrase --program compose.yaml; instar peer start --http 8080 --http-public'
  )
  await sh(until(inApp('true')))
  expect.soft(await sh('instar status')).not.toContain('NOT enforced')
  // With this option, a service cannot raise its limits from a cgroup namespace of its own.
  expect.soft(await sh('grep cgroup2 /proc/mounts')).toContain('nsdelegate')
}

async function exceedLimits(sh: RootShell): Promise<void> {
  expect.soft(await sh(inApp('allocate 8M; allocate 48M; limit memory.max'))).toBe(`0\n137\n${32 * 2 ** 20}`)
  expect.soft(await sh(inNeighbour('db', 'allocate 48M; allocate 200M'))).toBe('0\n137')
  expect.soft(await sh(inNeighbour('free', 'allocate 200M'))).toBe('0')
  expect
    .soft(await sh(`instar exec app -- sh -c 'allocate 48M; grep CapEff /proc/self/status'`))
    .toMatch(/^137\nCapEff:\t0+$/)
  const ticks = Number(
    await sh(inApp('yes > /dev/null & sleep 5; set -- $(cat /proc/$!/stat); kill $!; echo $((${14} + ${15}))'))
  )
  const processes = Number(await sh(inApp('leak 2; set -- /proc/[0-9]*; echo $#')))
  console.log(`The service got ${ticks} of 500 ticks, and ${processes} processes.`)
  expect.soft(ticks).toSatisfy((count: number) => count > 50 && count < 120)
  // A health check that runs at that moment adds room for its three wrappers.
  expect.soft(processes).toSatisfy((count: number) => count > 12 && count <= 23)
}

async function leakInTrial(sh: RootShell): Promise<void> {
  await sh('instar release compose.yaml --migrations /steps --had none --yes --probation 0s --stable 1h --no-wait')
  await sh(untilPhase('trial'))
  await sh(`test -d ${unit}/commands/rehearsal`)
  await sh(inNeighbour('free', 'leak 9999'))
  const tasks = Number(await sh(`cat ${unit}/pids.current`))
  console.log(`After the leak, the unit has ${tasks} of ${tasksMax} tasks.`)
  expect.soft(tasks).toSatisfy((count: number) => count > tasksMax / 2 && count < tasksMax - 200)
  await sh('instar halt --local 2 --yes')
  await sh(untilPhase('rolledBack'))
  await sh(until(inApp('true')))
  expect.soft(await sh(`cat ${unit}/peer/pids.events`)).toBe('max 0')
  // Only the two limited services still have cgroups of their own.
  expect.soft(await sh(`ls -d ${unit}/commands/*/*/*/ | wc -l`)).toBe('2')
}

/** Systemd must be able to start a unit again whose cgroup the peer has divided. */
async function crashPeer(sh: RootShell): Promise<void> {
  await sh('systemctl kill --kill-whom=main --signal=KILL instar')
  await sh(until(`systemctl show instar | grep -x NRestarts=1 && ${inApp('true')}`))
  expect.soft(await sh(inApp('allocate 48M'))).toBe('137')
}

async function exceedOperatorLimit(sh: RootShell): Promise<void> {
  await sh('instar peer start --set programLimits.memoryMiB=128')
  await sh(until(inApp('true')))
  expect.soft(await sh(inApp('allocate 48M'))).toBe('137')
  await sh(`${inNeighbour('free', 'allocate 200M')} || true`)
  await sh(until(inApp('true')))
  expect.soft(await sh('instar why')).toContain('it ran out of memory (the limit is 128 MiB)')
}
