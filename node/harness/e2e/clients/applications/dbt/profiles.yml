shop:
  target: test
  outputs:
    test:
      type: postgres
      host: "{{ env_var('PGHOST') }}"
      port: "{{ env_var('PGPORT') | int }}"
      user: postgres
      password: ""
      dbname: dbt
      schema: marts
      threads: 2
