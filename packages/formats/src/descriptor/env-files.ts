// Under Docker, the values in a .env file fill in the `${…}` references of the compose file. Apart from that, they reach only the services
// that list the file under `env_file`. Instar imitates this behaviour. A release that is built from a compose file lists each service's
// `env_file` paths, and a peer records which file each imported value came from.
//
// This information is stored in ordinary environment variables and configuration values, because published releases and
// stored settings have it in that form (§16).

import { hasContainers } from './container.js'
import type { Program } from './program.js'

/**
 * The name of the environment variable that lists the `env_file` paths of a compose service, separated by colons. The variable is always
 * set for the main service, even if the list is empty.
 */
export const envVarListingEnvFiles = 'INSTAR_ENV_FILES'

/**
 * The name of an environment variable that Instar sets for each compose service with an `env_file`. Its value is a colon-separated list of
 * the variable names in the service's `environment` section. The list distinguishes these variables from those that the image defines.
 */
export const envVarListingInlineVariables = 'INSTAR_ENV_LITERALS'

/**
 * When the operator imports a variable `NAME` from a .env file, the file's path is stored in the configuration value `<prefix>NAME`. This
 * key cannot collide with a key of the form `env.<process>.NAME`, because `_file` is not a valid process name.
 */
export const configKeyPrefixForEnvFilePath = 'env._file.'

type WithEnv = Pick<Program, 'env'>

/** The fields that decide which processes receive a value imported from a .env file. Both `Program` and `ProgramPlan` have these fields. */
export interface ProgramEnvFields extends Pick<Program, 'env' | 'name' | 'image'> {
  readonly processes?: Readonly<Record<string, WithEnv>> | undefined
}

/** Whether a program consists of the containers of a compose file. */
export function isComposeProgram({ name, image }: ProgramEnvFields): boolean {
  return name !== undefined && hasContainers({ image })
}

/** Whether a program lists the `env_file` entries of its services. It does if Instar 0.5.0 or later has built it from a compose file. */
export function declaresEnvFiles(program: ProgramEnvFields): boolean {
  return isComposeProgram(program) && program.env?.[envVarListingEnvFiles] !== undefined
}

/**
 * Whether the compose service `process` receives the variable `name`, which the operator has imported from a .env file and which the
 * release does not declare. An imported variable overrides a variable of the image, but not one that the compose file sets.
 * @param path the absolute path of the operator's .env file. It corresponds to the longest `env_file` entry with which this path ends
 */
export function receivesImportedEnvValue(
  program: ProgramEnvFields,
  process: WithEnv,
  name: string,
  path: string
): boolean {
  const { env = {} } = process
  if (!declaresEnvFiles(program)) return !Object.hasOwn(env, name)
  if (env[envVarListingInlineVariables]?.split(':').includes(name) === true) return false
  const [file] = [program, ...Object.values(program.processes ?? {})]
    .flatMap(envFilesOf)
    .filter(each => path.endsWith(`/${each}`))
    .sort((a, b) => b.length - a.length)
  return file !== undefined && envFilesOf(process).includes(file)
}

function envFilesOf({ env }: WithEnv): string[] {
  return env?.[envVarListingEnvFiles]?.split(':') ?? []
}
