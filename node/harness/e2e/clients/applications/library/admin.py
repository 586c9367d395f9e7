from django.contrib import admin

from .models import Author, Book

admin.site.register(Author, search_fields=["name"])
admin.site.register(Book, list_display=["title", "worth", "added"], list_filter=["added"], date_hierarchy="added")
