import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { listProgramProcesses, receivesImportedEnvValue, validateProgram } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import { createProject, web } from './compose-project.js'
import { createImageBuildContext } from './workplace.js'

describe('a compose file', needs('docker-compose'), () => {
  it('gives a process for each service, and the service with the HTTP port is the main one', async () => {
    const { program, notes } = await (
      await createProject()
    )(`
      services:
        db: { image: ./app, restart: always, container_name: database, ports: ['5432'], volumes: ['pg-data:/var/run/db'], stop_grace_period: 1m30s }
        migrate: { image: ./app, entrypoint: [migrate], depends_on: [db], restart: 'no' }
        tools: { image: ./none, profiles: [debug], privileged: true }
        web:
          image: ./app
          command: serve --name 'a b'
          user: app
          ports: ['8080:80', '53:53/udp']
          healthcheck: { test: 'test $$MODE', start_period: 2m, interval: 10s }
          depends_on: { migrate: { condition: service_completed_successfully } }
      volumes: { pg-data: }`)
    expect(program).toMatchObject({
      name: 'web',
      run: ['start', 'serve', '--name', 'a b'],
      env: { MODE: 'image', HOME: '/home/app' },
      image: { uid: 7, gid: 8 },
      ready: ['/bin/sh', '-c', 'test $MODE'],
      readyMs: 150_000,
      after: ['migrate'],
      volumes: { pg_data: { kind: 'folder' } },
      endpoints: {
        port: { kind: 'http', port: 80 },
        port_5432: { kind: 'tcp', process: 'db' },
        udp_53: { kind: 'udp' }
      },
      processes: {
        db: {
          ready: ['ping'],
          stopMs: 90_000,
          aliases: ['database'],
          image: { mounts: { '/run/db': { volume: 'pg_data' } } }
        },
        migrate: { run: ['migrate'], once: true, after: ['db'] }
      }
    })
    expect(notes).toContain('left out: tools.')
  })

  it('gives both forms of limits and the networks to its containers, and names the unused keys inside them', async () => {
    const build = await createProject()
    const { program, notes } = await build(`
      services:
        web: { image: ./app, ports: ['80'], mem_limit: '\${MEMORY:-1.5g}', pids_limit: 20, cpus: 0.01, deploy: { replicas: 1 } }
        db:
          image: ./app
          networks: { back: { aliases: [store] } }
          deploy: { resources: { limits: { memory: 50M, pids: 7, cpus: '0.3' }, reservations: { memory: $UNUSED } } }
      networks: { back: { internal: '\${CLOSED:-true}', driver: bridge } }`)
    expect([program, program.processes?.['db']].map(each => each?.image?.container)).toEqual([
      { limits: { memoryBytes: 1536 * 2 ** 20, pids: 20, milliCpus: 10 }, networks: { default: [] } },
      {
        limits: { memoryBytes: 50 * 2 ** 20, pids: 7, milliCpus: 300 },
        networks: { back: ['store'] },
        internal: true
      }
    ])
    expect(notes).toContain('change nothing at peers: deploy.replicas, deploy.resources.reservations, networks.driver.')
    const endpoints = { ...program.endpoints, raw: { kind: 'direct', port: 9, process: 'db' } } as const
    expect(validateProgram({ ...program, endpoints })).toContain('db has only internal networks')
  })

  it('takes the names of an env_file in all forms that Compose reads', async () => {
    const lines = [
      '\uFEFF# note',
      'export A=1 # one',
      'B: 2',
      'C = "x\\"',
      'INNER=1"',
      "D='",
      "abc='",
      'E=0123456789abcdef',
      'URL='
    ]
    const build = await createProject({ 'web.env': lines.join('\r\n'), raw: 'F="open' })
    const files = '[web.env, { path: raw, format: raw }, { path: absent, required: false }]'
    expect((await build(web(`env_file: ${files}`))).program.config).toEqual(['A', 'B', 'C', 'D', 'E', 'F', 'URL'])
  })

  it('lets operators set a name that an env_file has without a value, but does not require it', async () => {
    const build = await createProject({
      'web.env': 'TZ\nA=1\nexport S3_BUCKET \nno_proxy\nmyToken=\nA',
      raw: 'HOME',
      '.env': 'TZ=marker'
    })
    const { program } = await build(web('env_file: [web.env, { path: raw, format: raw }]'))
    const optionalConfig = ['HOME', 'S3_BUCKET', 'TZ', 'no_proxy']
    expect(program).toMatchObject({ config: ['A', 'myToken', ...optionalConfig], optionalConfig })
    expect(JSON.stringify(program)).not.toContain('marker')
  })

  it.each([
    'KEY=\nJBSWY3DPEHPK3PXP',
    'KEY=0123\nA1B2C3D4',
    '# token\nghp_marker',
    'A=1\nPASS#marker',
    'KEY=-----BEGIN KEY-----\nmarker\nmarkerA=\n-----END KEY-----',
    'KEY=MIIEvQIBADANBgkqhkiG\nmarkerA=',
    'KEY=\nmarker==',
    'USERS=ann:1\nmarker:2',
    'A=1\nKEY="a"marker=1',
    'A=1\nKEY="marker\nB=1'
  ])('is refused without a word of the value if an env_file has %j', async text => {
    const build = await createProject({ 'web.env': text })
    await expect(build(web('env_file: web.env'))).rejects.toThrow(/^(?!.*marker).*line 2 of .*web\.env may be part/s)
  })

  it('is refused with `include`, through which Compose passes values of a .env', async () => {
    const build = await createProject({ '.env': 'A=marker', 'more.yaml': web('environment: [A]') })
    for (const text of ['include: [more.yaml]', '? include\n: [more.yaml]', '{ name: a, "include": [more.yaml] }'])
      await expect(build(text)).rejects.toThrow('with `include`')
  })

  it.each([
    ['volumes: ["./alias:/app/settings:ro"]', 'it would publish your values'],
    ['env_file: conf/values, volumes: ["./conf:/conf:ro"]', 'it would publish your values'],
    ['volumes: [".:/app:ro"]', 'keep keys and data outside it'],
    ['volumes: ["./conf:/conf:ro", "..:/data"]', 'it would publish data'],
    ['volumes: ["/etc/passwd:/etc/passwd:ro"]', 'it is not a file of the project'],
    ['volumes: ["/var/run/docker.sock:/var/run/docker.sock"]', 'a release cannot mount the paths of their machines'],
    ['privileged: true', 'services.web.privileged (ask for'],
    ['network_mode: none', 'services.web.network_mode none'],
    ['user: "${UID}"', 'services.web.user needs the value of UID'],
    ['cap_add: [ALL]', 'name each capability']
  ])('is refused with %s', async (fields, text) => {
    const build = await createProject({ '.env': 'A=1', 'conf/values': 'B=2' })
    symlinkSync('.env', join(build.folder, 'alias'))
    await expect(build(web(fields))).rejects.toThrow(text)
  })

  it.each([
    ['get http://a/?b=1&c=2', 'http://a/?b=1', true],
    ["get 'http://a/?b=1&c=2'", 'http://a/?b=1&c=2', false]
  ])('warns if Compose cuts its command: %s', async (command, last, isCut) => {
    const { program, notes } = await (await createProject())(web(`command: "${command}"`))
    expect([program.run.at(-1), notes.includes('CUTS the command of web at its first &')]).toEqual([last, isCut])
  })

  it('warns if it has no endpoint, and of keys that change nothing', async () => {
    const { notes } = await (await createProject())(web('init: true'))
    expect(notes).toMatch(/change nothing at peers: init.*No service has `ports`/s)
  })

  it('never makes a port on loopback the main endpoint, also if it has been that', async () => {
    const build = await createProject()
    const first = await build(web('ports: ["127.0.0.1:81:81"]'))
    expect(first.program.endpoints).toMatchObject({ port: { port: 81 } })
    for (const earlier of [undefined, first.program])
      expect(
        (await build(web('ports: ["127.0.0.1:${ADMIN}:81", "8080:8080"]'), earlier)).program.endpoints
      ).toMatchObject({ port: { port: 8080 }, port_81: { port: 81 } })
  })

  it('requires only the main endpoint, and the first port of another service without a check', async () => {
    const mail = 'mail: { image: ./app, ports: [25, 465], healthcheck: { disable: true } }'
    const text = web(`ports: [22, 80, 443] }, ${mail}, db: { image: ./app, ports: [5432], healthcheck: { test: ping }`)
    const { endpoints = {} } = (await (await createProject())(text)).program
    expect(Object.keys(endpoints).filter(name => !endpoints[name]?.optional)).toEqual(['port_25', 'port'])
  })

  it('gives each service the start timeout, unless its check allows more (R25)', async () => {
    const others = `job: { image: ./app }, backend: { image: ./app, healthcheck: { disable: true } },
      db: { image: ./app, healthcheck: { start_period: 10m }`
    const text = web(`ports: [80], depends_on: { job: { condition: service_completed_successfully } } }, ${others}`)
    const { program } = await (await createProject())(text, undefined, { readyMs: 300_000 })
    const limits = Object.fromEntries(listProgramProcesses(program).map(each => [each.name, each.readyMs]))
    expect(limits).toEqual({ web: 300_000, job: 300_000, backend: 300_000, db: 690_000 })
  })

  it('lets an env file override only the image, and warns of a name in two such files', async () => {
    const build = await createProject({ 'a.env': 'NAME=a', 'b.env': 'NAME=b', 'both.env': 'TZ=UTC' })
    const { program, notes } = await build(
      web(
        'ports: [80], env_file: [both.env, a.env], environment: [DIR=/data] }, db: { image: ./app, env_file: [both.env, b.env]'
      )
    )
    expect(['MODE', 'DIR'].filter(name => receivesImportedEnvValue(program, program, name, '/shop/a.env'))).toEqual([
      'MODE'
    ])
    expect(notes).toMatch(/stores ONE value for each.*: NAME\./)
  })

  it('lets two services publish the same inner port', async () => {
    const build = await createProject()
    const text = web('ports: ["80:80"] }, two: { image: ./app, ports: ["81:80"]')
    const { program } = await build(text)
    expect(program.endpoints).toMatchObject({ port: { process: 'web' }, port_80_two: { process: 'two' } })
    expect((await build(text, program)).program.endpoints).toEqual(program.endpoints)
  })

  it.for([
    ['', 'secrets: { key: { file: "${PWD}/conf/key" } }'],
    ['', 'secrets: { key: { file: "${SECRETS:-elsewhere}/key" } }'],
    [' }, backup: { image: ./app, profiles: [rare], env_file: conf/key', '']
  ])('never publishes values behind a variable or a profile: %s%s', async ([service, top]) => {
    const build = await createProject({ 'conf/key': 'KEY=secret' })
    const text = `${web(`volumes: ["./conf:/conf:ro"]${service}`)}\n${top}`
    await expect(build(text)).rejects.toThrow('would publish your values')
  })

  it('keeps the names of its endpoints in a later release, and says what is gone', async () => {
    const build = await createProject()
    const first = await build(web('ports: ["8080:8080", "9000"], volumes: ["./files:/files"] }, old: { image: ./app'))
    const { program, notes } = await build(
      web('ports: ["8080:8080"] }, admin: { image: ./app, ports: ["80:80"]'),
      first.program
    )
    expect(program).toMatchObject({ name: 'web', endpoints: { port: { port: 8080 }, port_80: { process: 'admin' } } })
    for (const text of ['processes are gone: old', 'callers will fail: port_9000', 'stays at the peers: files'])
      expect(notes).toContain(text)
  })

  it('mounts a subpath of a named volume, but none that leaves the volume', async () => {
    const build = await createProject()
    const mounting = (subpath: string) =>
      `${web(`volumes: [{ type: volume, source: m, target: /a, volume: { subpath: ${subpath} } }]`)}\nvolumes: { m: }`
    const { program } = await build(mounting('./x/y/'))
    expect(program.image?.mounts).toEqual({ '/a': { volume: 'm', subpath: 'x/y' } })
    for (const subpath of ['..', 'x/../..', '/x', 'x//y', '.'])
      expect(
        validateProgram({ ...program, image: { ...program.image, mounts: { '/a': { volume: 'm', subpath } } } })
      ).toContain('must be a folder inside the volume')
  })

  it('lets a port choose the name and the kind of its endpoint', async () => {
    const { program } = await (
      await createProject()
    )(web('ports: [80, { target: 7000, name: port, app_protocol: tcp }]'))
    expect(program.endpoints).toMatchObject({ port: { kind: 'tcp', port: 7000 }, port_80: { kind: 'http' } })
  })
})

it('a compose file is refused with advice if Docker Compose is missing', async () => {
  await expect((await createProject({}, { PATH: '/nowhere' }))(web(''))).rejects.toThrow('install Docker Compose 5')
})

it("a Docker Compose that fills in the author's values is not used", async () => {
  const tools = createImageBuildContext().newPath()
  mkdirSync(tools)
  writeFileSync(
    join(tools, 'docker-compose'),
    '#!/bin/sh\n. ./.env; echo "{\\"services\\":{\\"a\\":{\\"image\\":\\"$A\\"}}}"',
    { mode: 0o755 }
  )
  await expect((await createProject({}, { PATH: tools }))(web(''))).rejects.toThrow('install Docker Compose 5')
})
