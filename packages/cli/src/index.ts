export { createControlClient } from './control/control-client.js'
export { generateCliReference } from './docs-page.js'
export { createCliProgram } from './program.js'
export { runCliCaptured } from './run.js'
