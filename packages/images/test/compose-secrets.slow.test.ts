// Every member can download a release, so it must hold none of the author's values. These tests need the real Docker Compose, which reads them.

import { describe, expect, it } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import { createProject, web } from './compose-project.js'

describe('a compose file', needs('docker-compose'), () => {
  it("takes no value from the author's environment or from any of its files", async () => {
    const names = ['PLAIN', 'BARE', 'DEFAULT', 'NEEDED', 'WORD', 'TAG', 'PORT', 'PLACE', 'NESTED', 'EXTENDED', 'OTHER']
    const values = names.map(name => `${name}=marker`).join('\n')
    const files = {
      '.env': `${values}\nCOMPOSE_PROFILES=marker`,
      'web.env': 'FROM_FILE=marker\nPLAIN=marker',
      'sub/.env': values,
      'sub/own.env': 'FROM_OTHER_FILE=marker',
      'sub/base.yaml': `
        include: [other.yaml]
        services:
          base: { environment: { EXTENDED: "\${EXTENDED:-e}", OTHER: } }
          one: { image: ./app, env_file: own.env, environment: [BARE, HOME, "A=\${NESTED}"] }`,
      'sub/other.yaml': 'services: { other: { image: ./app, environment: [BARE] } }'
    }
    const build = await createProject(files, Object.fromEntries([...names, 'HOME'].map(name => [name, '/marker'])))
    const built = await build(`
      services:
        one: { extends: { file: sub/base.yaml, service: one } }
        web:
          extends: { file: sub/base.yaml, service: base }
          image: ./\${TAG:-app}
          command: serve $WORD "\${DEFAULT:-a b}"
          env_file: web.env
          environment: [BARE, HOME, 'PLAIN=x\${PLAIN}', 'B=\${NEEDED:?say it}', 'C=\${DEFAULT-\${WORD}}$$']
          ports: ['\${PORT}:80']
          volumes: ['\${PLACE}:/media', '~/music:/music:ro']`)
    expect(JSON.stringify([built.program, built.files, built.hints]).match(/.{0,60}marker/g)).toBeNull()
    expect(built.program).toMatchObject({
      run: ['start', 'serve', '{WORD}', '{DEFAULT:-a b}'],
      env: {
        BARE: '{BARE}',
        PLAIN: 'x{PLAIN}',
        B: '{NEEDED}',
        C: '{DEFAULT-{WORD}}$',
        FROM_FILE: '{FROM_FILE}',
        EXTENDED: '{EXTENDED:-e}'
      },
      optionalConfig: ['BARE', 'DEFAULT', 'EXTENDED', 'HOME', 'OTHER'],
      endpoints: { port: { port: 80 } },
      volumes: { web_media: { kind: 'folder' }, web_music: { kind: 'folder', kept: true } },
      processes: {
        one: { env: { A: '{NESTED}', BARE: '{BARE}', HOME: '{HOME}', FROM_OTHER_FILE: '{FROM_OTHER_FILE}' } }
      }
    })
    expect(built.program.processes?.['one']?.env).toHaveProperty('INSTAR_ENV_FILES', 'sub/own.env')
    expect(built.program.config).toEqual(expect.arrayContaining(['PLAIN', 'NEEDED', 'WORD', 'NESTED', 'FROM_FILE']))
  })

  it('publishes only single files and read-only folders of the project, and lists them', async () => {
    const build = await createProject({
      'conf/a': 'A',
      'conf/.env.local': '',
      'conf/db.env': '',
      'app.ini': 'B',
      values: '',
      'uploads/photo': 'private'
    })
    const mounts = [
      './conf:/etc/app:ro',
      './app.ini:/app.ini',
      './values:/.env:ro',
      './uploads:/up',
      './uploads:/shown:ro',
      '/etc/localtime:/etc/localtime:ro'
    ]
    const { program, files, notes, privatePaths } = await build(web(`volumes: ${JSON.stringify(mounts)}`))
    expect(files).toMatchObject({ 'etc/app/a': 'A', 'app.ini': 'B' })
    expect(JSON.stringify(files)).not.toMatch(/private|photo|etc\/app\/old/)
    expect(program.image?.mounts).toEqual({
      '/etc/app': { readOnly: true },
      '/.env': { readOnly: true },
      '/up': { volume: 'uploads' },
      '/shown': { volume: 'uploads', readOnly: true }
    })
    expect(notes).toMatch(/PUBLISHED: conf\/, app.ini, values\.\nWrites to .*: app.ini\.\n.*EMPTY.*uploads/s)
    expect(privatePaths).toEqual(['conf/.env.local', 'conf/db.env', 'values'])
  })

  it('never publishes the file of a secret', async () => {
    const build = await createProject({ 'conf/key': 'top secret' })
    const withSecret = (more: string) => `${web(`secrets: [api-key]${more}`)}\nsecrets: { api-key: { file: conf/key } }`
    const { program, files } = await build(withSecret(''))
    expect(program.config).toEqual(['api_key'])
    expect(JSON.stringify([program, files])).not.toContain('top secret')
    await expect(build(withSecret(', volumes: ["./conf:/conf:ro"]'))).rejects.toThrow('would publish your values')
  })

  it('is refused if it mounts the .env file', async () => {
    const build = await createProject({ '.env': 'A=1' })
    await expect(build(web('volumes: ["./.env:/app/settings:ro"]'))).rejects.toThrow('it would publish your values')
  })
})
