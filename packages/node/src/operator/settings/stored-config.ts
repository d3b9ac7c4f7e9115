import { readFile } from 'node:fs/promises'
import {
  channelNameSchema,
  defaultTiming,
  errorCodeOf,
  type FormatFeature,
  InstarError,
  isLaterRelease,
  listUsedFeatures,
  maybeParseJson,
  messageOf,
  omitUndefined,
  type Timing
} from '@instar/formats'
import { replaceFileAtomically, toPathError, translateDiskErrors } from '@instar/disk'
import { httpSettingsSchema, tcpSettingsSchema } from '@instar/gateway/control'
import { cgroupLimitsSchema, sandboxSchema } from '@instar/sandbox'
import * as z from 'zod'
import { policyFileSchema } from '../schema/policy-schema.js'

/**
 * The settings that only earlier releases had, each with the reason for its removal. A peer ignores them, so that it still starts after an
 * update.
 */
const removedSettings = new Map([['timing.hostIdleMs', 'a program needs no host process of its own']])

/**
 * The settings that were added to `config.json` in Instar 0.3.0 or later, each with the release that added it.
 * `test/releases/formats.test.ts` fails if a setting is missing. Never remove a policy rule from this list, because `selectRulesKnownToCliRelease`
 * uses the list to hide new rules from older `instar` commands.
 */
export const addedSettings: readonly FormatFeature[] = [
  { field: 'policy.ask', since: '0.3.0' },
  { field: 'policy.channel', since: '0.3.0' },
  { field: 'replay', since: '0.4.0' },
  // These entries are not fields of `config.json`, but prefixes of the names of values in `service-config.json`.
  ...['env', 'grant', 'kept', 'mount'].map(field => ({ field, since: '0.4.0' }))
]

type Warn = (warning: string) => void

const milliseconds = z.int().min(0)

/** The fields of `config.json` that `--set` can change. */
const settingsSchema = z.strictObject({
  bootstrap: z.array(z.string()).optional(),
  relay: z
    .union(
      [z.literal(false), z.partialRecord(z.enum(['members', 'connections', 'mbits']), z.number().positive())],
      'expected false, or limits above 0 in relay.members, relay.connections and relay.mbits'
    )
    .optional(),
  upnp: z.boolean().optional(),
  mdns: z.boolean().optional(),
  /** Overrides for the default timeouts and intervals; see `Timing`. */
  timing: z
    .partialRecord(z.enum(Object.keys(defaultTiming) as Array<keyof Timing>), milliseconds)
    .refine(({ limitFactor = 1 }) => limitFactor >= 1 && limitFactor <= 100, 'limitFactor must be between 1 and 100')
    .optional(),
  /** Overrides for the default limits on queued calls; see `CallQueueLimits`. */
  queue: z
    .strictObject({
      callsMax: z.int().min(0).max(1_000_000).optional(),
      bytesMax: z
        .int()
        .min(0)
        .max(2 ** 32)
        .optional(),
      ageMaxMs: milliseconds.optional()
    })
    .optional(),
  /** The operator's policy; see `LocalPolicy`. Rules that the operator sets while the peer runs take precedence over this file. */
  policy: policyFileSchema.optional(),
  /** Whether to keep all bundles for ever, so that peers with very old versions can still fetch them (§14). */
  archive: z.boolean().optional(),
  /** Whether the peer installs the updates of Instar that the authors publish. */
  selfUpdate: z.boolean().optional(),
  /** Whether members and authors may read the errors and the last output of a version that has failed here. */
  shareOutput: z.boolean().optional(),
  /** Whether the peer keeps a sample of recent reads in memory, and replays it in rehearsals. Default: true. */
  replay: z.boolean().optional(),
  bundleMbits: z.partialRecord(z.enum(['up', 'down']), z.number().min(0.1)).optional(),
  sandbox: sandboxSchema.optional(),
  public: z.boolean().optional(),
  allowPrograms: z.boolean().optional(),
  programLimits: cgroupLimitsSchema.optional(),
  http: httpSettingsSchema.optional(),
  tcp: tcpSettingsSchema.optional(),
  /** Marks a peer that `instar dev` has started. Such a peer does not rehearse patches, and can allow a debugger to attach. */
  dev: z.strictObject({ inspectPort: z.int().min(1).max(65_535).optional() }).optional(),
  /** A shell command that receives each of the peer's events, such as a failed upgrade, as JSON on its standard input. */
  notify: z.string().min(1).optional(),
  metrics: z.string().optional()
})

/** The schema of `config.json`. A new field or value needs a line in `addedSettings`. */
export const storedConfigSchema = z.strictObject({
  format: z.literal(1).optional(),
  network: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .optional(),
  name: z.string().optional(),
  className: z.string().optional(),
  /** The channel that the peer's ticket prescribes. The operator cannot choose another one. */
  channel: channelNameSchema.optional(),
  groups: z.array(z.string()).optional(),
  /** Key-value labels, such as a region, that upgrade schedules can read. */
  labels: z.record(z.string(), z.string()).optional(),
  listen: z.array(z.string()).min(1).optional(),
  announce: z.array(z.string()).optional(),
  ...settingsSchema.shape
})

/** The content of `config.json`, where the peer saves its options at each start. All fields are optional. */
export type StoredConfig = z.infer<typeof storedConfigSchema>

/** Reads `config.json`, or returns undefined if it does not exist. Leaves out removed settings. @throws InstarError BadConfig */
export async function readStoredConfig(path: string, warn?: Warn): Promise<StoredConfig | undefined> {
  let text: string
  try {
    text = await readFile(path, 'utf8')
  } catch (thrown) {
    if (errorCodeOf(thrown) === 'ENOENT') return undefined
    throw (
      toPathError(path, thrown) ??
      new InstarError('BadConfig', `${path} cannot be read: ${messageOf(thrown)}.`, { cause: thrown })
    )
  }
  try {
    const parsed = storedConfigSchema.safeParse(omitRemovedSettings(JSON.parse(text), '', warn))
    if (parsed.success) return parsed.data
    throw new InstarError(
      'BadConfig',
      `${path} is not a peer's configuration: ${formatIssues(parsed.error)}. Correct the file.`
    )
  } catch (thrown) {
    if (thrown instanceof InstarError) throw thrown
    throw new InstarError('BadConfig', `${path} is not JSON: ${messageOf(thrown)}.`, { cause: thrown })
  }
}

/**
 * Returns the name of a setting in `config` that the given release of Instar does not support yet. Returns undefined if that release
 * supports all of them.
 */
export function findUnsupportedSetting(release: string, config: object): string | undefined {
  return listUsedFeatures(config, addedSettings).find(({ since }) => isLaterRelease(since, release))?.field
}

/**
 * While an update of Instar is on trial, the peer may roll back to the previous release. Throws if that release does not know one of the
 * settings, because it would reject or ignore the setting after a rollback (§16).
 * @param previous the release to which the peer may roll back. Undefined if no update is on trial
 * @throws InstarError BadInput
 */
export function assertPreviousReleaseSupportsSettings(previous: string | undefined, config: object): void {
  const name = previous === undefined ? undefined : findUnsupportedSetting(previous, config)
  if (name !== undefined)
    throw new InstarError(
      'BadInput',
      `Instar ${previous} does not know the setting ${name}, and may still return: set it when the update is committed.`
    )
}

/** Replaces `config.json` atomically. */
export function writeStoredConfig(path: string, config: StoredConfig): Promise<void> {
  const bytes = new TextEncoder().encode(`${JSON.stringify(config, undefined, 2)}\n`)
  return translateDiskErrors(path, () => replaceFileAtomically(path, bytes, 0o600))
}

function formatIssues(error: z.ZodError): string {
  return error.issues.map(({ path, message }) => `${path.join('.') || 'the file'}: ${message}`).join('; ')
}

/**
 * Returns a copy of a configuration with settings such as `relay.mbits=10`, applied in order. An empty value removes its field.
 *
 * @throws InstarError BadInput
 */
export function applyPeerSettings(config: StoredConfig, settings: readonly string[], warn?: Warn): StoredConfig {
  if (settings.length === 0) return config
  let changed: unknown = config
  for (const setting of settings) changed = withField(changed, ...parseSetting(setting, warn))
  const parsed = storedConfigSchema.safeParse(changed)
  if (parsed.success) return parsed.data
  // Each value has already been validated on its own. So the only possible error is a missing field that one of the values requires.
  const missing = parsed.error.issues[0]?.path.join('.')
  throw new InstarError('BadInput', `These settings also need ${missing}: add --set ${missing}=<value>.`)
}

function parseSetting(setting: string, warn?: Warn): [path: string[], value: unknown] {
  const [, name, text] = /^([^=]+)=(.*)$/s.exec(setting) ?? []
  if (name === undefined || text === undefined)
    throw new InstarError('BadInput', `--set ${setting} needs a name and a value, as in --set upnp=true.`)
  const path = name.split('.')
  const json = omitRemovedSettings(maybeParseJson(text) ?? text, name, warn)
  if (json === undefined) return [path, undefined]
  const schema = schemaAt(path)
  if (text === '') return [path, undefined]
  // Try the value as JSON, as plain text and as a comma-separated list, and take the first form that the field's schema accepts.
  const interpretations = [json, text, text.split(',')].map(value => schema.safeParse(value))
  const valid = interpretations.find(each => each.success)
  if (valid !== undefined) return [path, valid.data]
  const issues = interpretations.flatMap(each => each.error?.issues ?? [])
  const { message = '' } = issues.find(each => each.code !== 'invalid_type') ?? issues[0] ?? {}
  const fields = [...listSchemaFields(schema).keys()].map(field => `${name}.${field}`)
  const problem = message
    .replace(/^[A-Z][\w ]+: |, received \w+$/g, '')
    .replace('boolean', 'true or false')
    .replace(/expected (object|record)$/, `set one of ${fields.join(', ')}`)
  throw new InstarError('BadInput', `--set ${name} cannot be "${text}": ${problem}.`)
}

/**
 * Removes the obsolete settings (see `removedSettings`) from the value of the field `name`, and returns the rest. Returns undefined if the
 * field itself is obsolete.
 */
function omitRemovedSettings(value: unknown, name: string, warn?: Warn): unknown {
  const why = removedSettings.get(name)
  if (why !== undefined) {
    warn?.(`The setting ${name} is ignored, because ${why}. Remove it from config.json and from --set.`)
    return undefined
  }
  const prefix = name === '' ? '' : `${name}.`
  const isParent = [...removedSettings.keys()].some(each => each.startsWith(prefix))
  if (!isParent || typeof value !== 'object' || value === null || Array.isArray(value)) return value
  const fields = Object.entries(value).map(
    ([key, each]) => [key, omitRemovedSettings(each, prefix + key, warn)] as const
  )
  return Object.fromEntries(fields.filter(([, each]) => each !== undefined))
}

function schemaAt(path: readonly string[]): z.ZodType {
  let schema: z.ZodType = settingsSchema
  for (const [depth, name] of path.entries()) {
    const fields = listSchemaFields(schema, name)
    const field = fields.get(name)
    if (field === undefined) {
      const parent = path.slice(0, depth)
      const known = [...fields.keys()].map(each => [...parent, each].join('.')).join(', ')
      const choice = known === '' ? parent.join('.') : `one of ${known}`
      throw new InstarError('BadInput', `--set has no setting ${path.join('.')}: use ${choice}.`)
    }
    schema = field
  }
  return schema
}

/**
 * Returns the fields of a schema by name.
 * @param wanted the name of the field that the caller looks for. It is needed for a record schema, which has no fixed list of field names
 */
function listSchemaFields(schema: unknown, wanted = ''): ReadonlyMap<string, z.ZodType> {
  if (schema instanceof z.ZodOptional) return listSchemaFields(schema.unwrap(), wanted)
  if (schema instanceof z.ZodUnion) return new Map(schema.options.flatMap(each => [...listSchemaFields(each)]))
  if (schema instanceof z.ZodRecord && schema.keyType instanceof z.ZodEnum)
    return new Map(schema.keyType.options.map(name => [String(name), schema.valueType as z.ZodType]))
  // Only one `z.record` schema in the settings has keys that are not an enum. The keys of that schema are version numbers.
  if (schema instanceof z.ZodRecord)
    return new Map([
      [z.safeParse(schema.keyType, wanted).success ? wanted : '<version>', schema.valueType as z.ZodType]
    ])
  return new Map(schema instanceof z.ZodObject ? Object.entries<z.ZodType>(schema.shape) : [])
}

/** Returns a copy of `parent` with a value at this path. An object that loses its last field is removed too. */
function withField(parent: unknown, [name, ...rest]: readonly string[], value: unknown): unknown {
  if (name === undefined) return value
  if (typeof parent !== 'object' && value === undefined) return parent
  const fields: Record<string, unknown> = typeof parent === 'object' ? { ...parent } : {}
  const changed = omitUndefined({ ...fields, [name]: withField(fields[name], rest, value) })
  return Object.keys(changed).length === 0 ? undefined : changed
}
