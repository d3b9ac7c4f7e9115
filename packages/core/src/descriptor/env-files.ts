// Under Docker, a .env file supplies the variables that the compose file refers to. The other values in the .env file reach only the
// services that list it as their `env_file`. Instar imitates this behaviour: a release built from a compose file lists the `env_file`
// paths, and a peer records the source file of each imported value.
//
// The paths and the source files are stored in fields that Instar 0.4.0 already reads (§16). A new descriptor field would make every
// release of a compose file require Instar 0.5.0.

import { hasContainers } from './container.js'
import type { Program } from './program.js'

/**
 * The name of the environment variable that lists the `env_file` paths of a compose service, separated by colons. The variable is always
 * set for the main service, even if the list is empty.
 */
export const envFileListVariableName = 'INSTAR_ENV_FILES'

/**
 * The name of the environment variable that lists which variables the compose file sets in a service's `environment` section. The names are
 * separated by colons. The list is present only for a service with an `env_file`. The service's other variables come from its image.
 */
export const inlineEnvListVariableName = 'INSTAR_ENV_LITERALS'

/**
 * The configuration value `<prefix>NAME` holds the path of the file from which `NAME` was imported. The prefix cannot collide, because
 * `_file` is not a valid process name.
 */
export const envSourceFileKeyPrefix = 'env._file.'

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
  return isComposeProgram(program) && program.env?.[envFileListVariableName] !== undefined
}

/**
 * Whether a compose service receives a value that was imported from a .env file, although the release does not declare that value. Such a
 * value overrides a variable of the image, but not a variable that the compose file sets.
 * @param path the absolute path of the operator's .env file. The file is matched to the longest `env_file` entry that is a suffix of this
 *   path
 */
export function receivesImportedEnvValue(
  program: ProgramEnvFields,
  process: WithEnv,
  name: string,
  path: string
): boolean {
  const { env = {} } = process
  if (!declaresEnvFiles(program)) return !Object.hasOwn(env, name)
  if (env[inlineEnvListVariableName]?.split(':').includes(name) === true) return false
  const [file] = [program, ...Object.values(program.processes ?? {})]
    .flatMap(envFilesOf)
    .filter(each => path.endsWith(`/${each}`))
    .sort((a, b) => b.length - a.length)
  return file !== undefined && envFilesOf(process).includes(file)
}

function envFilesOf({ env }: WithEnv): string[] {
  return env?.[envFileListVariableName]?.split(':') ?? []
}
