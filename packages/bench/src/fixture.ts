import { fileURLToPath } from 'node:url'

/** Returns the path of a built module in `fixtures/`. */
export function fixturePath(name: string): string {
  return fileURLToPath(new URL(`./fixtures/${name}.js`, import.meta.url))
}
