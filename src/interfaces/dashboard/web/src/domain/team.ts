/** The server label that names the team of an agent. */
export const TEAM_LABEL = 'ampora.team'
