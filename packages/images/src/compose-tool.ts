// Runs Docker Compose in two passes. The first pass reads the YAML and merges `extends`. It does not interpolate variables, so that no
// value from the author's environment or any `.env` reaches the release. The second pass gets that output with the variables replaced, and
// expands the short syntax.

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { omitUndefined } from '@instar/formats'
import * as z from 'zod'
import { parseImageDocument } from './image-documents.js'
import { type ImageBuildContext, runExternalTool } from './build-context.js'

const fields = z.record(z.string(), z.unknown())
const mergedSchema = z.looseObject({
  services: z.record(z.string(), fields),
  volumes: z.record(z.string(), fields.nullable()).nullish(),
  networks: z.record(z.string(), fields.nullable()).nullish(),
  secrets: z.record(z.string(), z.object({ file: z.string().optional() }).nullable()).nullish()
})

/** A compose file and its overrides, merged into one document. Its variables and most of its short syntax are unchanged. */
export type MergedComposeFile = z.infer<typeof mergedSchema>

const argvSchema = z.array(z.string()).nullish()
const amount = z.coerce.number().optional()
const limitsSchema = z.object({ memory: amount, pids: amount, cpus: amount })
const serviceSchema = z.object({
  image: z.string(),
  platform: z.string().optional(),
  command: argvSchema,
  entrypoint: argvSchema,
  environment: z.record(z.string(), z.string()).default({}),
  user: z.string().optional(),
  working_dir: z.string().optional(),
  stop_signal: z.string().optional(),
  stop_grace_period: z.string().optional(),
  container_name: z.string().optional(),
  hostname: z.string().optional(),
  links: z.array(z.string()).default([]),
  tmpfs: z.array(z.string()).default([]),
  shm_size: z.coerce.string().optional(),
  restart: z.string().optional(),
  network_mode: z.string().optional(),
  expose: z.array(z.coerce.string()).default([]),
  extra_hosts: z.array(z.string()).default([]),
  cap_add: z.array(z.string()).default([]),
  cap_drop: z.array(z.string()).optional(),
  read_only: z.boolean().optional(),
  mem_limit: amount,
  pids_limit: amount,
  cpus: amount,
  deploy: z.object({ resources: z.object({ limits: limitsSchema.optional() }).optional() }).optional(),
  devices: z.array(z.object({ source: z.string(), target: z.string().optional() })).default([]),
  depends_on: z.record(z.string(), z.object({ condition: z.string() })).default({}),
  healthcheck: z
    .object({
      test: argvSchema,
      disable: z.boolean(),
      interval: z.string(),
      timeout: z.string(),
      start_period: z.string(),
      retries: z.number()
    })
    .partial()
    .default({}),
  ports: z
    .array(
      z.object({
        target: z.number(),
        host_ip: z.string().optional(),
        published: z.string().optional(),
        protocol: z.string().optional(),
        app_protocol: z.string().optional(),
        name: z.string().optional()
      })
    )
    .default([])
})

/** A compose service, expanded to the long syntax of the Compose specification. */
export type ComposeService = z.infer<typeof serviceSchema>

/** The two ways in which Instar runs `docker compose config`. */
export interface ComposeTool {
  /** Merges compose files without interpolating variables. Each file overrides those before it. */
  readonly merge: (files: readonly string[]) => Promise<MergedComposeFile>
  /** Expands services to the long syntax. They must contain no variable. */
  readonly expand: (services: Readonly<Record<string, object>>) => Promise<Record<string, ComposeService>>
}

const canaryValue = 'value-of-the-author'
/**
 * A test project that shows whether Docker Compose leaves all variables uninterpolated. A version check would not work, because some builds
 * do not report their version.
 */
const canaryProject = {
  '.env': `A=${canaryValue}\nB=${canaryValue}`,
  'base.yaml': 'services: { base: { image: none, env_file: .env, environment: ["A=${A}", B] } }',
  'trial.yaml':
    'services: { own: { image: none, environment: [B] }, more: { extends: { file: base.yaml, service: base } } }'
}

/** Finds an installed Docker Compose that can leave variables uninterpolated. No container engine is needed. */
export async function findDockerCompose(workplace: ImageBuildContext): Promise<ComposeTool> {
  const cwd = workplace.newPath()
  mkdirSync(cwd)
  for (const [name, text] of Object.entries(canaryProject)) writeFileSync(join(cwd, name), text)
  const { PATH, HOME, DOCKER_CONFIG } = workplace.env
  const options = { cwd, env: omitUndefined({ PATH, HOME, DOCKER_CONFIG }) }
  for (const tool of [['docker-compose'], ['docker', 'compose']]) {
    const config = async <T>(schema: z.ZodType<T>, files: readonly string[], ...flags: string[]): Promise<T> => {
      const before = ['--env-file', '/dev/null', '--project-name', 'instar', ...files.flatMap(file => ['--file', file])]
      const out = await runExternalTool([...tool, ...before, 'config', '--format', 'json', ...flags], options)
      return parseImageDocument(schema, out ?? Buffer.alloc(0), 'the output of Docker Compose')
    }
    const merge = async (files: readonly string[]): Promise<MergedComposeFile> => {
      for (const file of files) assertNoInclude(file)
      return config(mergedSchema, files, '--no-interpolate', '--no-env-resolution', '--no-normalize')
    }
    // This fails if the tool is missing, or too old for these options.
    const tried = await merge([join(cwd, 'trial.yaml')]).catch(() => undefined)
    if (tried === undefined || JSON.stringify(tried).includes(canaryValue)) continue
    return {
      merge,
      async expand(services) {
        const file = join(cwd, 'services.json')
        writeFileSync(file, JSON.stringify({ services }))
        return (await config(z.object({ services: z.record(z.string(), serviceSchema) }), [file])).services
      }
    }
  }
  throw new Error(
    'this needs `docker compose` or `docker-compose` in a release that can leave variables unexpanded; install Docker Compose 5'
  )
}

/**
 * Rejects a compose file that uses `include`, because it could leak secrets. If an included file names a variable without a value, Compose
 * 5.5.1 takes the value from the `.env` beside that file, despite `--no-interpolate`. Compose's output shows neither where the value came
 * from nor the key `include`, so this function searches the text of the file.
 */
function assertNoInclude(file: string): void {
  if (/(^|[{,?])[ \t]*["']?include["']?\s*:/m.test(readFileSync(file, 'utf8').replace(/^\uFEFF/, '')))
    throw new Error(
      'with `include`, Docker Compose can copy values of a .env into the release; use `extends`, or move the services into this file'
    )
}
