export { buildComposeProgram } from './compose-program.js'
export { type AuthorImageOptions, buildImageProgram } from './image-program.js'
export { isImageReference } from './image-store.js'
export type { ImageBuildContext } from './build-context.js'
