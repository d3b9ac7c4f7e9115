// Under Docker, a .env file supplies the variables that the compose file refers to. Its other values reach only the services that list the
// file as their `env_file`. To do the same, a release of a compose file lists these files, and a peer records the source file of each
// imported value.
//
// Both are stored in fields that Instar 0.4.0 already reads (§16). A new descriptor field would make every release of a compose file
// require Instar 0.5.0.

import { hasContainers } from './container.js'
import type { Program } from './program.js'

/** The variable that lists a service's `env_file`, with colons between the paths. The main service always has it, even if it is empty. */
export const envFilesVariable = 'INSTAR_ENV_FILES'

/**
 * The variable that lists the names in the `environment` section of a service with an `env_file`, separated by colons. The service's other
 * variables come from its image.
 */
export const envLiteralsVariable = 'INSTAR_ENV_LITERALS'

/**
 * The configuration value `<prefix>NAME` holds the path of the file from which `NAME` was imported. The prefix cannot collide, because
 * `_file` is not a valid process name.
 */
export const envImportSourcePrefix = 'env._file.'

type WithEnv = Pick<Program, 'env'>

/** The fields of a program or its plan that decide which processes get an imported value. */
export interface ProgramEnvFields extends Pick<Program, 'env' | 'name' | 'image'> {
  readonly processes?: Readonly<Record<string, WithEnv>> | undefined
}

/** Whether a program consists of the containers of a compose file. */
export function isComposeProgram({ name, image }: ProgramEnvFields): boolean {
  return name !== undefined && hasContainers({ image })
}

/** Whether a program lists the `env_file` entries of its services. It does if Instar 0.5.0 or later has built it from a compose file. */
export function declaresEnvFiles(program: ProgramEnvFields): boolean {
  return isComposeProgram(program) && program.env?.[envFilesVariable] !== undefined
}

/**
 * Whether a service receives a value that was imported from a .env file, and that its release does not declare. Such a value overrides the
 * image, but not the compose file.
 * @param path the absolute path of the operator's file. It matches the longest `env_file` that is a suffix of this path
 */
export function receivesImportedEnvValue(
  program: ProgramEnvFields,
  process: WithEnv,
  name: string,
  path: string
): boolean {
  const { env = {} } = process
  if (!declaresEnvFiles(program)) return !Object.hasOwn(env, name)
  if (env[envLiteralsVariable]?.split(':').includes(name) === true) return false
  const [file] = [program, ...Object.values(program.processes ?? {})]
    .flatMap(envFilesOf)
    .filter(each => path.endsWith(`/${each}`))
    .sort((a, b) => b.length - a.length)
  return file !== undefined && envFilesOf(process).includes(file)
}

function envFilesOf({ env }: WithEnv): string[] {
  return env?.[envFilesVariable]?.split(':') ?? []
}
