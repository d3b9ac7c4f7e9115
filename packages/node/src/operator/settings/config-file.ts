import { readFile } from 'node:fs/promises'
import { configKeyPrefixForEnvFilePath, InstarError, toDatabaseBinding } from '@instar/formats'
import { pathExists, replaceFileAtomically, translateDiskErrors } from '@instar/disk'
import { extractEndpointName, resolveEndpointSettings } from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'
import { configValuesSchema, type ConfigChange } from '../schema/service-config.js'

const valuesMax = 256

/** The stored configuration values of the service. */
export class ServiceConfigFile {
  readonly #path: string
  #values: ConfigValues

  private constructor(path: string, values: ConfigValues) {
    this.#path = path
    this.#values = values
  }

  /** Reads the file. A missing file contains no values. @throws InstarError BadConfig */
  static async open(path: string): Promise<ServiceConfigFile> {
    const values = (await pathExists(path))
      ? parseValues(await translateDiskErrors(path, () => readFile(path, 'utf8')), path)
      : {}
    parseEndpointBindings(values)
    return new ServiceConfigFile(path, values)
  }

  get values(): ConfigValues {
    return this.#values
  }

  /** Returns the names of the configuration values, sorted. */
  names(): string[] {
    return listNames(this.#values)
  }

  /** Returns the addresses that the operator has bound endpoints to, each with the name of its configuration value. */
  endpointBindings(): ReturnType<typeof parseEndpointBindings> {
    return parseEndpointBindings(this.#values)
  }

  /** Returns the values after a change, without storing them. @throws InstarError BadInput */
  previewChange({ set = {}, unset = [], envFile }: ConfigChange): ConfigValues {
    const unknown = unset.find(name => !Object.hasOwn(this.#values, name))
    if (unknown !== undefined)
      throw new InstarError(
        'BadInput',
        `${unknown} is not set at this peer: \`instar service config\` shows the names.`
      )
    parseEndpointBindings(set)
    if ('kept.data' in set) throw new InstarError('BadInput', 'The data folder cannot be kept: name another volume.')
    const grant = Object.keys(set).find(name => /^(grant|kept)\./.test(name) && set[name] !== 'yes')
    if (grant !== undefined) {
      const undo = grant.startsWith('kept.') ? 'instar service volume unkeep' : 'instar service grant remove'
      throw new InstarError('BadInput', `${grant} can only be yes: to withdraw it, use \`${undo}\`.`)
    }
    for (const [name, value] of Object.entries(set))
      if (name.startsWith('database.') && toDatabaseBinding(value) === undefined)
        throw new InstarError(
          'BadInput',
          `${name} must be own:<URL> if only this peer's program uses the database, or else shared:<URL>. An example is own:postgresql://user:password@host/name. Encode special characters in the password, such as %40 for @.`
        )
    const removed = unset.flatMap(name => [name, configKeyPrefixForEnvFilePath + name])
    const entries = Object.entries(withValues(this.#values, set, envFile)).filter(([name]) => !removed.includes(name))
    const values = Object.fromEntries(entries)
    if (listNames(values).length > valuesMax)
      throw new InstarError(
        'BadInput',
        `A peer stores at most ${valuesMax} values: remove some with \`instar service config --remove\`.`
      )
    return values
  }

  /** Replaces all values in one atomic step. The caller must hold the lock of the data directory. */
  async write(values: ConfigValues): Promise<void> {
    const bytes = Buffer.from(`${JSON.stringify(values, undefined, 2)}\n`)
    await translateDiskErrors(this.#path, () => replaceFileAtomically(this.#path, bytes, 0o600))
    this.#values = values
  }
}

function listNames(values: ConfigValues): string[] {
  return Object.keys(values)
    .filter(name => !name.startsWith(configKeyPrefixForEnvFilePath))
    .sort()
}

/**
 * Adds values, and records the .env file from which they were imported. If the operator had set a value by hand before, do not record it as
 * imported. The reason is that only a value set by hand overrides a variable of a compose file, and the service may depend on that
 * override.
 */
function withValues(stored: ConfigValues, set: ConfigValues, envFile: string | undefined): ConfigValues {
  const values = new Map(Object.entries({ ...stored, ...set }))
  for (const name of Object.keys(set).filter(each => !each.includes('.'))) {
    const record = configKeyPrefixForEnvFilePath + name
    if (envFile === undefined) values.delete(record)
    else if (!Object.hasOwn(stored, name) || values.has(record)) values.set(record, envFile)
  }
  return Object.fromEntries(values)
}

/** Returns the endpoint bindings among these values. @throws InstarError BadInput if a value for an endpoint is malformed */
function parseEndpointBindings(values: ConfigValues) {
  return [...new Set(Object.keys(values).flatMap(name => extractEndpointName(name) ?? []))].flatMap(endpoint => {
    const { binding } = resolveEndpointSettings(endpoint, values)
    return binding === undefined ? [] : { ...binding, name: `endpoint.${endpoint}` }
  })
}

function parseValues(text: string, path: string): ConfigValues {
  try {
    return configValuesSchema.parse(JSON.parse(text))
  } catch {
    // Omit the cause, because `JSON.parse` errors quote the input, which may contain secrets.
    throw new InstarError(
      'BadConfig',
      `${path} is not a JSON object of names and texts: correct the file, or delete it and set the values again.`
    )
  }
}
