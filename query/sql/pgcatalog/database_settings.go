package pgcatalog

func init() {
	fill("pg_db_role_setting", "setdatabase setconfig", func(r *reader, emit emit) {
		for _, database := range r.Schema.Databases() {
			var config []string
			for _, setting := range r.Schema.SettingsOf(database) {
				config = append(config, setting[0]+"="+setting[1])
			}
			if config != nil {
				emit(r.databaseOIDs[database], config)
			}
		}
	})
}
